"""`preset=changes`: has the node flatten each change event, and gives its columns ordinary Python values."""

import json
from collections.abc import Callable, Mapping
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any
from uuid import UUID

from . import _scalars
from .config import Key
from .record import SinkRecord
from .schema import DECIMAL_NAME, Schema, Type

Conversion = Callable[[Any], Any]

_NO_PRESET: Any = None
PRESET = Key(str, "With `changes`, each record's value is one change of a database table.", default=_NO_PRESET, name="preset",
             choices=["changes"])

_DEFAULTS = {"transforms": "changes", "transforms.changes.type": "PlainEvents"}
_EVENT = "levada.PlainEvent"
_VARIABLE_DECIMAL = "io.debezium.data.VariableScaleDecimal"
# The parameter of a column that is sent as text, because its type could not hold one of its values.
_TEXT_OF = "__levada.text.of"
# The same for the elements of an array.
_ELEMENTS_TEXT_OF = "__levada.elements.text.of"

# The logical types that other records leave as their base types.
_LOGICAL: dict[str | None, Conversion] = {
    _VARIABLE_DECIMAL: lambda parts: _scalars.scaled(parts["value"], parts["scale"]),
    "io.debezium.data.Json": lambda text: json.loads(text, parse_float=Decimal),
    "io.debezium.data.Uuid": UUID,
    "io.debezium.time.ZonedTime": time.fromisoformat,
}

# The parsers of those texts, so that one `NaN` or `infinity` does not change the type of a column's other values.
_PARSERS: dict[str | None, Conversion] = _LOGICAL | {
    "boolean": lambda text: {"true": True, "false": False}.get(text, text),
    "integer": int,
    "float": float,
    DECIMAL_NAME: Decimal,
    _VARIABLE_DECIMAL: Decimal,
    "io.debezium.time.Date": date.fromisoformat,
    "io.debezium.time.MicroTime": time.fromisoformat,
    "io.debezium.time.MicroTimestamp": datetime.fromisoformat,
    "io.debezium.time.Time": time.fromisoformat,
    "io.debezium.time.Timestamp": datetime.fromisoformat,
    "io.debezium.time.ZonedTimestamp": datetime.fromisoformat,
}


def preset_defaults(config: Mapping[str, str]) -> dict[str, str]:
    return _DEFAULTS if config.get(PRESET.name, "").strip().lower() == "changes" else {}


def convert(records: list[SinkRecord]) -> None:
    """Replaces the values of the events among `records`."""
    conversions: dict[int, Conversion | None] = {}
    for record in records:
        if record.schema is None or record.schema.name != _EVENT:
            continue

        # The records of a batch share their schemas, which are slow to hash.
        if id(record.schema) not in conversions:
            conversions[id(record.schema)] = _conversion(record.schema)
        if conversion := conversions[id(record.schema)]:
            record.value = conversion(record.value)


def _conversion(schema: Schema | None) -> Conversion | None:
    """`None` if the values of this schema stay as they are."""
    if schema is None:
        return None

    if own := _LOGICAL.get(schema.name) or _PARSERS.get(dict(schema.parameters).get(_TEXT_OF)):
        return lambda value: _unless_impossible(own, value)

    if parse := _PARSERS.get(dict(schema.parameters).get(_ELEMENTS_TEXT_OF)):
        return lambda items: items and [_unless_impossible(parse, item) for item in items]

    if schema.type == Type.ARRAY and (of_item := _conversion(schema.values)):
        return lambda items: items and [of_item(item) for item in items]

    of_fields = {name: of_field for name, field in schema.fields if (of_field := _conversion(field))}
    if of_fields:
        return lambda row: row and row | {name: of_field(row[name]) for name, of_field in of_fields.items()}
    return None


def _unless_impossible(conversion: Conversion, value: Any) -> Any:
    """A value that Python cannot represent, such as the time `24:00`, stays as it is."""
    try:
        return None if value is None else conversion(value)
    except (ArithmeticError, RecursionError, ValueError):
        return value
