"""Random PostgreSQL tables for test_typed_paths.py: column types with their values, and statements that alter and change a table."""

import dataclasses
import random
from collections.abc import Iterator

SETUP = """CREATE EXTENSION citext; CREATE EXTENSION ltree; CREATE EXTENSION hstore;
    CREATE TYPE mood AS ENUM ('sad', 'it''s fine'); CREATE DOMAIN price AS numeric(8,2)"""
UUID = "76019d1a-ad2e-4b22-96e9-1a6d6543c818"


@dataclasses.dataclass(frozen=True)
class Type:
    """A column type. A copy is equal if its text, cast to `compared_as`, equals `original` of the source's value."""

    sql: str
    values: list[str]
    compared_as: str = ""
    original: str = "{}"
    # Values that a source, a converter or a target may reject.
    hazards: list[str] = dataclasses.field(default_factory=list)

    def equals(self, column: str, text: str) -> str:
        """SQL that compares without rounding either side."""
        kind = self.compared_as or self.sql
        sides = [f"({self.original.format(column)})::{kind}", f"({text})::{kind}"]
        if kind in ("json", "xml", "point", "citext"):
            sides = [f"{side}::text" for side in sides]
        return " IS NOT DISTINCT FROM ".join(sides)


_TYPES = [
    Type("boolean", ["t", "f"]),
    Type("bit(1)", ["1", "0"], "boolean", "{}::int"),
    Type("bit(10)", ["1000000001", "0000000000"]),
    Type("varbit", ["101", "1000000000000001"]),
    Type("smallint", ["-32768", "7"], "numeric"),
    Type("integer", ["2147483647", "0", "-5"], "numeric"),
    Type("bigint", ["-9223372036854775808", "9007199254740993", "1"], "numeric"),
    Type("oid", ["4294967295", "0"]),
    Type("real", ["1.1", "-3.4e38", "0"], hazards=["NaN", "-Infinity"]),
    Type("double precision", ["0.1", "1.234567890123", "1e300", "5e-324"], hazards=["NaN", "Infinity"]),
    Type("numeric(10,2)", ["12.34", "-99999999.99", "0"], "numeric", hazards=["NaN"]),
    Type("numeric(14,4)", ["1.2345", "-9999999999.9999"], "numeric"),
    Type("numeric(30,2)", ["1234567890123456789012345678.91", "-0.01"], "numeric"),
    Type("numeric(5,-2)", ["12300", "-9999900"], "numeric"),
    Type("numeric", ["-1.5", "0.000000001", "100"], hazards=["0.1234567890123", "1e40", "Infinity"]),
    Type("price", ["5.5", "-0.01"], "numeric"),
    Type("money", ["1234.56", "-0.01"], "numeric"),
    Type("char(5)", ["ab", "äöüß"], "bpchar"),
    Type("varchar(9)", [" a ", ""], "text"),
    Type("text", ["tab\tand \\ and 😀", '{"q",NULL}\n\r\\N', ""]),
    Type("name", ["n", "Ñ"]),
    Type("citext", ["CaSe", "x"]),
    Type("bytea", ["\\x00ff5c", ""]),
    Type("json", ['{"a":  1, "a": 2}', "[]"]),
    Type("jsonb", ['{"a": 1.50}', "null"]),
    Type("xml", ["<a>&amp;</a>", "<a/>"]),
    Type("uuid", [UUID, "00000000-0000-0000-0000-000000000000"]),
    Type("mood", ["it's fine", "sad"]),
    Type("inet", ["10.0.0.1/8", "::1"]),
    Type("cidr", ["10.0.0.0/8", "::/0"]),
    Type("macaddr", ["08:00:2b:01:02:03"]),
    Type("macaddr8", ["08:00:2b:01:02:03:04:05"]),
    Type("int4range", ["[1,5)", "empty"]),
    Type("numrange", ["(1.5,)", "(,)"]),
    Type("tstzrange", ["[2024-02-29 10:00+00,infinity]"]),
    Type("daterange", ["[2024-02-29,2024-03-01)"]),
    Type("tsvector", ["a b", "a:1A"]),
    Type("ltree", ["a.b", ""]),
    Type("hstore", ['a=>1, "b\\"q"=>NULL', ""], "jsonb", "hstore_to_jsonb({})"),
    Type("point", ["(1,2)", "(-0.5,1e300)"]),
    Type("interval", ["1 year 2 months 3 days 04:05:06.000007", "-1 year +2 days -00:00:00.5"]),
    Type("date", ["2024-02-29", "0044-03-15 BC", "12024-12-31"], "timestamp", hazards=["infinity", "-infinity"]),
    Type("time(3)", ["10:34:56.789", "00:00"], "time"),
    Type("time", ["23:59:59.999999", "00:00:00.123456"], hazards=["24:00:00"]),
    Type("timetz", ["12:34:56+00", "00:00:00.000001+00"]),
    Type("timestamp(3)", ["2024-02-29 10:34:56.789", "1969-12-31 23:59:59.999"], "timestamp", hazards=["infinity"]),
    Type("timestamp", ["2024-02-29 10:34:56.123456", "4713-01-01 00:00:00 BC"], hazards=["-infinity"]),
    Type("timestamptz", ["2024-02-29 10:34:56.123456+02", "0044-03-15 12:00+00 BC", "12024-02-29 10:34+00"], hazards=["infinity"]),
    Type("integer[]", ["{}", "{1,NULL,3}", "{7}"], "bigint[]", hazards=["{{1},{2}}"]),
    Type("bigint[]", ["{}", "{5000000000,-1}"]),
    Type("boolean[]", ["{}", "{t,f}"]),
    Type("double precision[]", ["{}", "{0.1,1e300}"]),
    Type("text[]", ["{}", '{"a,b","q\\"","NULL","\\\\",""}', "{NULL}"]),
    Type("numeric(5,1)[]", ["{}", "{1.5}", "{-0.1,NULL}"], "numeric[]"),
    Type("numeric[]", ["{}", "{1.5,100}"]),
    Type("bytea[]", ["{}", '{"\\\\x00ff"}']),
    Type("uuid[]", ["{}", f"{{{UUID}}}"]),
    Type("jsonb[]", ["{}", '{"{\\"a\\": \\"b,c\\"}"}']),
    Type("mood[]", ["{}", '{sad,"it\'s fine"}']),
    Type("date[]", ["{}", "{2024-02-29,0044-03-15 BC}"]),
    Type("timestamptz[]", ["{}", "{2024-02-29 10:34:56+00,NULL}"]),
]
TYPES = {kind.sql: kind for kind in _TYPES}
# Conversions that keep every value.
WIDER = {
    "smallint": "integer",
    "integer": "bigint",
    "bigint": "numeric(30,2)",
    "real": "double precision",
    "numeric(10,2)": "numeric(14,4)",
    "varchar(9)": "text",
    "date": "timestamp",
    "time(3)": "time",
    "timestamp(3)": "timestamp",
    "integer[]": "bigint[]",
}
# Types between which a migration may move in either direction. Each may also become text.
FAMILIES = [
    ["smallint", "integer", "bigint", "real", "double precision", "numeric(10,2)", "numeric(14,4)", "numeric", "price"],
    ["date", "timestamp(3)", "timestamp", "timestamptz"],
    ["time(3)", "time"],
    ["integer[]", "bigint[]", "numeric(5,1)[]"],
]


def literal(text: str | None) -> str:
    """A string as SQL."""
    return "NULL" if text is None else "'" + text.replace("'", "''") + "'"


class Table:
    """Generates the statements for one table, and tracks its columns."""

    def __init__(self, name: str, chance: random.Random, types: dict[str, Type], *, hazardous: bool, protobuf: bool) -> None:
        self.name, self.chance, self.types, self.hazardous, self.protobuf = name, chance, types, hazardous, protobuf
        self.columns: dict[str, Type] = {}
        self.required: set[str] = set()
        self.ids: list[int] = []
        self.counter = 0

    def _next(self) -> int:
        self.counter += 1
        return self.counter

    def _value(self, column: str) -> str:
        kind = self.columns[column]
        # Protobuf can't distinguish a null array from an empty one.
        nullable = column not in self.required and not (self.protobuf and kind.sql.endswith("[]"))
        if nullable and self.chance.random() < 0.2:
            return "NULL"
        return literal(self.chance.choice(kind.values + (kind.hazards if self.hazardous and self.chance.random() < 0.2 else [])))

    def _define(self, kind: Type, *, required: bool) -> tuple[str, str]:
        column = f"col_{self._next()}"
        self.columns[column] = kind
        if required:
            self.required.add(column)
        has_default = required or (not self.protobuf and self.chance.random() < 0.2)
        default = f" DEFAULT {literal(self.chance.choice(kind.values))}" if has_default else ""
        return column, f"{column} {kind.sql}{' NOT NULL' if required else ''}{default}"

    def _refill(self, column: str) -> Iterator[str]:
        """Logical replication has no events for what ALTER TABLE does to existing rows."""
        cases = " ".join(f"WHEN {row} THEN {self._value(column)}::{self.columns[column].sql}" for row in self.ids)
        yield f"UPDATE {self.name} SET {column} = CASE id {cases} END"

    def create(self, kinds: list[Type]) -> Iterator[str]:
        """A table with these types in random order, and some rows."""
        self.chance.shuffle(kinds)
        definitions = [self._define(kind, required=self.chance.random() < 0.2)[1] for kind in kinds]
        yield f"CREATE TABLE {self.name} ({', '.join(['id integer PRIMARY KEY', *definitions])})"
        for _ in range(3):
            yield self.insert()

    def insert(self) -> str:
        """A new row, which has the highest id."""
        self.ids.append(self._next())
        values = [str(self.ids[-1]), *map(self._value, self.columns)]
        return f"INSERT INTO {self.name} ({', '.join(['id', *self.columns])}) VALUES ({', '.join(values)})"

    def change(self) -> str:
        """An INSERT, an UPDATE or a DELETE."""
        action, row = self.chance.random(), self.chance.choice(self.ids)
        if action < 0.4:
            return self.insert()
        if action < 0.55 and len(self.ids) > 1:
            self.ids.remove(row)
            return f"DELETE FROM {self.name} WHERE id = {row}"
        columns = self.chance.sample(list(self.columns), (len(self.columns) + 1) // 2)
        return f"UPDATE {self.name} SET {', '.join(f'{column} = {self._value(column)}' for column in columns)} WHERE id = {row}"

    def add(self, kind: Type, *, required: bool) -> Iterator[str]:
        """Adds a column."""
        column, definition = self._define(kind, required=required)
        yield f"ALTER TABLE {self.name} ADD {definition}"
        yield from self._refill(column)

    def alter(self) -> Iterator[str]:
        """Adds, drops, renames or retypes a column. Unless the table is hazardous, a sink can follow without loss."""
        action = self.chance.choice(["add", "drop", "rename", "widen", "widen", *["retype"] * 5 * self.hazardous])
        free = [column for column in self.columns if self.hazardous or column not in self.required]
        narrow = [column for column, kind in self.columns.items() if WIDER.get(kind.sql) in self.types]
        column, alter = self.chance.choice(free), f"ALTER TABLE {self.name}"
        family = next((family for family in FAMILIES if self.columns[column].sql in family), None)
        if action == "widen" and narrow:
            column = self.chance.choice(narrow)
            self.columns[column] = self.types[WIDER[self.columns[column].sql]]
            yield f"{alter} ALTER {column} TYPE {self.columns[column].sql}"
            # A target that is not widened holds a real whose text differs from that of the same double.
            if self.hazardous:
                yield from self._refill(column)
        elif action == "retype" and family:
            self.columns[column] = self.types[self.chance.choice([name for name in [*family, "text"] if name in self.types])]
            self.required.discard(column)
            loosen = f"ALTER {column} DROP NOT NULL, ALTER {column} DROP DEFAULT"
            yield f"{alter} {loosen}, ALTER {column} TYPE {self.columns[column].sql} USING NULL"
            yield from self._refill(column)
        elif action == "drop" and len(free) > 1:
            del self.columns[column]
            yield f"{alter} DROP {column}"
        elif action == "rename":
            renamed = f"col_{self._next()}"
            self.columns[renamed] = self.columns.pop(column)
            if column in self.required:
                self.required.add(renamed)
            yield f"{alter} RENAME {column} TO {renamed}"
            yield from self._refill(renamed)
        else:
            required = self.chance.random() < 0.5 and (self.hazardous or not self.protobuf)
            yield from self.add(self.chance.choice(list(self.types.values())), required=required)
