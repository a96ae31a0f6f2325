"""The binary form of single values, and the Python values of logical types."""

import functools
import struct
from collections.abc import Callable
from datetime import UTC, date, datetime, time, timedelta
from decimal import MAX_PREC, Context, Decimal
from typing import Any
from uuid import UUID

from . import schema as schemas
from .schema import Schema, Type

Encoder = Callable[[Any], bytes]
Conversion = Callable[[Any], Any]

# The layout of a batch is described in the module `abi::batch` of the crate levada-connector-api.
SOURCE_HEAD = b"LVB1\1\1\0\0"
SINK_HEAD = b"LVB1\2\1\0\0"
NO_INDEX = 0xFFFFFFFF
NO_TIMESTAMP = -(1 << 63)
NULL, BOOLEAN, INT8, INT16, INT32, INT64, FLOAT32, FLOAT64, STRING, BYTES, ARRAY, MAP, STRUCT = range(13)
IS_OPTIONAL, HAS_DEFAULT, HAS_NAME, HAS_VERSION, HAS_DOC = 1, 2, 4, 8, 16
NUMBER_FORMATS = {BOOLEAN: "?", INT8: "b", INT16: "h", INT32: "i", INT64: "q", FLOAT32: "f", FLOAT64: "d"}

# What an encoder raises for a value of another type or range.
MISMATCHES = (ArithmeticError, AttributeError, TypeError, ValueError, struct.error)

tag_and_count = struct.Struct("<BI").pack

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND = timedelta(milliseconds=1)
_MICROSECOND = timedelta(microseconds=1)
_INSTANT = "levada.sink.MicroInstant"
# The default context would round to 28 digits.
_EXACT = Context(prec=MAX_PREC)


class OutOfRange:
    """A date or time that Python cannot represent, such as PostgreSQL's `infinity`, as its base type."""


class _OutOfRangeNumber(OutOfRange, int):
    pass


class _OutOfRangeText(OutOfRange, str):
    __slots__ = ()


def encode_string(value: Any) -> bytes:
    data = str.encode(str(value) if type(value) is UUID else value)
    return tag_and_count(STRING, len(data)) + data


def _encode_bytes(value: bytes) -> bytes:
    return tag_and_count(BYTES, len(value)) + value


def _encode_boolean(value: Any) -> bytes:
    if not isinstance(value, bool):
        raise TypeError("it is not a bool")
    return bytes((BOOLEAN, value))


def _number_encoder(tag: int) -> Encoder:
    return functools.partial(struct.Struct("<B" + NUMBER_FORMATS[tag]).pack, tag)


BASE_ENCODERS: dict[Type, Encoder] = {
    Type.BOOLEAN: _encode_boolean,
    Type.INT8: _number_encoder(INT8),
    Type.INT16: _number_encoder(INT16),
    Type.INT32: _number_encoder(INT32),
    Type.INT64: _number_encoder(INT64),
    Type.FLOAT32: _number_encoder(FLOAT32),
    Type.FLOAT64: _number_encoder(FLOAT64),
    Type.STRING: encode_string,
    Type.BYTES: _encode_bytes,
}


def _utc(value: datetime) -> datetime:
    if value.utcoffset() is None:
        raise ValueError("it has no time zone; give it one, or use schema.NAIVE_TIMESTAMP")
    return value.astimezone(UTC)


def _without_zone(value: datetime) -> timedelta:
    if value.tzinfo is not None:
        raise ValueError("it has a time zone, which its schema would lose")
    return value.replace(tzinfo=UTC) - _EPOCH


def _naive_timestamp(unit: timedelta) -> tuple[Conversion, Conversion]:
    return (lambda value: _without_zone(value) // unit, lambda count: (_EPOCH + count * unit).replace(tzinfo=None))


def _time(unit: timedelta) -> tuple[Conversion, Conversion]:
    def to_python(count: int) -> time:
        if (count * unit).days:
            raise ValueError("it is not within a day")
        return (_EPOCH + count * unit).time()

    return (lambda value: _without_zone(datetime.combine(_EPOCH, value)) // unit, to_python)


def scaled(unscaled: bytes, scale: int) -> Decimal:
    return _EXACT.scaleb(int.from_bytes(unscaled, signed=True), -scale)


def _decimal(scale: int) -> tuple[Conversion, Conversion]:
    def to_base(value: Decimal | int) -> bytes:
        shifted = _EXACT.scaleb(value, scale)
        unscaled = int(shifted)
        if unscaled != shifted:
            raise ValueError(f"it has more than {scale} decimal places; round it, or use schema.decimal(SCALE)")
        # The shortest form, as in Java: a key's bytes decide its partition.
        return unscaled.to_bytes(max(unscaled, ~unscaled).bit_length() // 8 + 1, signed=True)

    return (to_base, lambda data: scaled(data, scale))


_DATE: tuple[Conversion, Conversion] = (
    lambda value: (value - date(1970, 1, 1)).days,
    lambda days: date(1970, 1, 1) + timedelta(days),
)

# For each logical type, the conversions to its base type and back.
_LOGICAL: dict[str | None, tuple[Conversion, Conversion]] = {
    schemas.DATE.name: _DATE,
    schemas.TIME.name: _time(_MICROSECOND),
    schemas.TIME_MILLIS.name: _time(_MILLISECOND),
    schemas.NAIVE_TIMESTAMP.name: _naive_timestamp(_MICROSECOND),
    schemas.TIMESTAMP.name: (
        lambda value: _utc(value).isoformat(timespec="microseconds").replace("+00:00", "Z"),
        datetime.fromisoformat,
    ),
    schemas.TIMESTAMP_MILLIS.name: (
        lambda value: (_utc(value) - _EPOCH) // _MILLISECOND,
        lambda count: _EPOCH + count * _MILLISECOND,
    ),
    _INSTANT: (lambda value: (_utc(value) - _EPOCH) // _MICROSECOND, lambda count: _EPOCH + count * _MICROSECOND),
    "io.debezium.time.Date": _DATE,
    "io.debezium.time.Time": _time(_MILLISECOND),
    "io.debezium.time.Timestamp": _naive_timestamp(_MILLISECOND),
}


def is_logical(schema: Schema) -> bool:
    # Only the instants of Parquet files have a version. Existing plugins get the others as integers.
    if schema.name == _INSTANT:
        return schema.version is not None
    return schema.name in _LOGICAL or schema.name == schemas.DECIMAL_NAME


@functools.lru_cache(maxsize=256)
def _conversions(name: str, parameters: tuple[tuple[str, str], ...]) -> tuple[Conversion, Conversion]:
    return _LOGICAL.get(name) or _decimal(int(dict(parameters)["scale"]))


def to_base(schema: Schema, value: Any) -> Any:
    """The number, string or bytes of a value of a logical type."""
    return value if isinstance(value, OutOfRange) else _conversions(schema.name, schema.parameters)[0](value)


def to_python(schema: Schema, base: Any) -> Any:
    """The inverse of `to_base`."""
    try:
        return _conversions(schema.name, schema.parameters)[1](base)
    except (OverflowError, ValueError):
        return _OutOfRangeText(base) if isinstance(base, str) else _OutOfRangeNumber(base)


def encoder(schema: Schema) -> Encoder:
    """The encoder of values other than `None`."""
    encode = BASE_ENCODERS[schema.type]
    return (lambda value: encode(to_base(schema, value))) if is_logical(schema) else encode
