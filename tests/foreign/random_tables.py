"""Generates tables with random keys and types, and the SQL that changes and migrates them."""
import random
from dataclasses import dataclass

# Each type converts to every other of its family. The values are exact in floating point.
POSTGRES_TYPES = {
    "number": ["int", "bigint", "numeric(12, 2)", "numeric(38, 0)", "numeric", "real", "float8", "text"],
    "time": ["date", "timestamp", "timestamp(3)", "timestamptz", "text"],
    "string": ["varchar(20)", "varchar(40)", "text"],
}
MARIADB_TYPES = {
    "number": ["int", "bigint", "bigint unsigned", "decimal(12, 2)", "decimal(38, 0)", "decimal(50, 4)", "float",
               "double", "varchar(60)"],
    "time": ["date", "datetime", "datetime(6)", "timestamp", "varchar(60)"],
    "string": ["char(20)", "varchar(40)", "text"],
}
KEYS = {
    "primary": "PRIMARY KEY (id)",
    "composite": "PRIMARY KEY (code, id)",
    "unique": "UNIQUE (code)",
    "nullable": "UNIQUE (code)",
    "none": "",
}


@dataclass
class Column:
    family: str
    kind: str


class RandomTable:
    """A table in the schema `copy`. Its methods return statements, which the caller must run in that order."""

    def __init__(self, name: str, key: str, is_postgres: bool, dice: random.Random) -> None:
        self.name = name
        self.table = f"copy.{name}"
        self.alter = f"ALTER TABLE {self.table}"
        self.key = key
        self.is_postgres = is_postgres
        self.dice = dice
        self.types = POSTGRES_TYPES if is_postgres else MARIADB_TYPES
        self.serial = 0
        self.columns: dict[str, Column] = {}

    def number(self) -> int:
        self.serial += 1
        return self.serial

    def allows_nulls(self) -> bool:
        return self.key in ("nullable", "none")

    def value(self, column: Column) -> str:
        number = self.dice.randrange(10, 24)
        if number == 10:
            return "NULL"
        return {"number": f"{number}.25", "time": f"'2024-03-{number} {number}:30:00'", "string": f"'s{number}'"}[
            column.family]

    def create(self) -> list[str]:
        statements = [f"CREATE TABLE {self.table} (id int NOT NULL, code int)", *self.add_key()]
        for family in ["number", "time", *self.types]:
            statements += self.add_column(family)
        return statements + [self.insert() for _ in range(12)]

    def insert(self) -> str:
        number = self.number()
        code = "NULL" if self.allows_nulls() and number % 2 else str(number)
        values = ", ".join([str(number), code, *map(self.value, self.columns.values())])
        return f"INSERT INTO {self.table} (id, code, {', '.join(self.columns)}) VALUES ({values})"

    def write(self) -> list[str]:
        values = ", ".join(f"{name} = {self.value(column)}" for name, column in self.columns.items())
        moved, deleted = self.dice.sample(range(self.serial), 2)
        return [
            self.insert(),
            f"UPDATE {self.table} SET {values} WHERE id % 5 = {self.dice.randrange(5)}",
            f"UPDATE {self.table} SET id = {self.number()} WHERE id = {moved}",
            f"DELETE FROM {self.table} WHERE id = {deleted}",
        ]

    def migrate(self) -> list[str]:
        """Several steps with writes between them, of which a scan of the catalog may see only the result."""
        steps = [self.convert, self.convert, self.convert_and_undo, self.change_key, self.suspend_key,
                 self.add_column, self.add_column_twice, self.replace_column, self.rename_column]
        statements = []
        for step in self.dice.sample(steps, self.dice.randint(1, 3)):
            statements += step() + self.write()
        return statements

    def any_column(self) -> str:
        return self.dice.choice(list(self.columns))

    def unused_name(self) -> str:
        """There are few names, so that columns take those of earlier ones."""
        names = (f"c{number}" for number in range(len(self.columns) + 3))
        return self.dice.choice([name for name in names if name not in self.columns])

    def add_column(self, family: str = "", name: str = "") -> list[str]:
        family = family or self.dice.choice(list(self.types))
        name = name or self.unused_name()
        self.columns[name] = Column(family, self.dice.choice(self.types[family]))
        return [f"{self.alter} ADD {name} {self.columns[name].kind} NULL"]

    def add_column_twice(self) -> list[str]:
        name = self.unused_name()
        first = self.add_column(name=name) + self.write()
        return [*first, f"{self.alter} DROP {name}", first[0]]

    def replace_column(self) -> list[str]:
        name = self.any_column()
        return [f"{self.alter} DROP {name}", *self.add_column(self.columns.pop(name).family)]

    def rename_column(self) -> list[str]:
        old = self.any_column()
        new = self.unused_name()
        self.columns[new] = self.columns.pop(old)
        return [f"{self.alter} RENAME COLUMN {old} TO {new}"]

    def convert(self, name: str = "", kind: str = "") -> list[str]:
        name = name or self.any_column()
        column = self.columns[name]
        was_text = column.kind == "text"
        column.kind = kind or self.dice.choice([other for other in self.types[column.family] if other != column.kind])
        if not self.is_postgres:
            return [f"SET STATEMENT sql_mode = '' FOR {self.alter} MODIFY {name} {column.kind} NULL"]

        # Without USING, the server avoids a rewrite where it can.
        parsed = {"number": "numeric", "time": "timestamptz"}.get(column.family)
        using = f" USING {name}::{parsed}" if was_text and parsed else ""
        return [f"{self.alter} ALTER {name} TYPE {column.kind}{using}"]

    def convert_and_undo(self) -> list[str]:
        name = self.any_column()
        kind = self.columns[name].kind
        return self.convert(name) + self.write() + self.convert(name, kind)

    def add_key(self) -> list[str]:
        statements = [] if self.allows_nulls() else [f"UPDATE {self.table} SET code = -id WHERE code IS NULL"]
        if self.is_postgres:
            statements.append(f"{self.alter} ALTER code {'DROP' if self.allows_nulls() else 'SET'} NOT NULL")
        else:
            statements.append(f"{self.alter} MODIFY code int {'' if self.allows_nulls() else 'NOT'} NULL")

        if KEYS[self.key]:
            statements.append(f"{self.alter} ADD CONSTRAINT {self.name}_key {KEYS[self.key]}")
        if self.is_postgres:
            narrow = "DEFAULT" if "PRIMARY" in KEYS[self.key] else f"USING INDEX {self.name}_key"
            identity = "FULL" if self.allows_nulls() else self.dice.choice(["FULL", narrow])
            statements.append(f"{self.alter} REPLICA IDENTITY {identity}")
        return statements

    def drop_key(self) -> list[str]:
        if not KEYS[self.key]:
            return []
        if self.is_postgres:
            return [f"{self.alter} REPLICA IDENTITY FULL", f"{self.alter} DROP CONSTRAINT {self.name}_key"]
        return [f"{self.alter} DROP {'PRIMARY KEY' if 'PRIMARY' in KEYS[self.key] else f'KEY {self.name}_key'}"]

    def change_key(self) -> list[str]:
        statements = self.drop_key()
        self.key = self.dice.choice([key for key in KEYS if key != self.key])
        return statements + self.add_key()

    def suspend_key(self) -> list[str]:
        """Two rows share the key while it is dropped."""
        number = self.number()
        name = self.any_column()
        value = "NULL"
        while value == "NULL":
            value = self.value(self.columns[name])

        return [
            *self.drop_key(),
            f"INSERT INTO {self.table} (id, code, {name}) VALUES ({number}, {number}, {value}), ({number}, {number}, NULL)",
            f"DELETE FROM {self.table} WHERE id = {number} AND {name} IS NULL",
            *self.add_key(),
        ]
