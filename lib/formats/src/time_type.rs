//! Recognizes the logical types of dates, times and durations. No other module matches their names.
//!
//! A consumer matches the result exhaustively when it plans a schema, and keeps its own encoders.

use crate::{Clock, NativeType, TimeUnit};
use levada_connector_api::{Schema, SchemaType, logical};

/// Parameter with an Avro logical type that Connect has no name for, such as `timestamp-micros`. It lets sinks choose a native
/// type, and is left out wherever a schema is written.
pub const LOGICAL_TYPE: &str = "levada.avro.logical.type";

/// What a value means, and how it is encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeType {
    /// A day.
    Date(Encoding),
    /// A time of day.
    Time(Encoding, Clock),
    /// A day with a time.
    Timestamp(Encoding, Clock),
    /// A length of time.
    Duration(Encoding),
    /// The number of a year.
    Year,
}

/// How a time is encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// Days since 1970-01-01.
    Days,
    /// Units since 1970-01-01T00:00, since midnight, or of a duration.
    Count(TimeUnit),
    /// A string in ISO 8601.
    Iso,
    /// A struct with a field for each part.
    Structured,
}

/// Who defines a type. Kafka Connect's own sinks and transforms treat equal types of different origins differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Kafka Connect.
    Connect,
    /// Debezium.
    Debezium,
    /// Avro. The converter keeps such a type in a schema parameter.
    Avro,
    /// Levada, for an instant that neither Connect nor Debezium can name.
    Levada,
    /// A Parquet file, whose instants have Levada's names and a version. They had Debezium's names in earlier releases, so
    /// whatever accepts those must accept these.
    Parquet,
    /// The user, who lists a field of numbers or strings in a JDBC sink's `timestamp.fields.list`.
    Listed,
}

impl Encoding {
    /// A count of milliseconds.
    pub const MILLIS: Self = Self::Count(TimeUnit::Millis);
    /// A count of microseconds.
    pub const MICROS: Self = Self::Count(TimeUnit::Micros);
    /// A count of nanoseconds.
    pub const NANOS: Self = Self::Count(TimeUnit::Nanos);

    /// The nanoseconds of one unit. `None` unless values are numbers.
    pub fn unit_nanos(self) -> Option<i64> {
        match self {
            Self::Days => Some(86_400_000_000_000),
            Self::Count(TimeUnit::Millis) => Some(1_000_000),
            Self::Count(TimeUnit::Micros) => Some(1000),
            Self::Count(TimeUnit::Nanos) => Some(1),
            Self::Iso | Self::Structured => None,
        }
    }
}

const NAMES: [(&str, TimeType, Origin); 29] = {
    use {
        Clock::{Local, Utc},
        Encoding::{Days, Iso, Structured},
        Origin::{Connect, Debezium, Levada, Listed},
        TimeType::{Date, Duration, Time, Timestamp, Year},
    };
    [
        (logical::DATE, Date(Days), Connect),
        (logical::TIME, Time(Encoding::MILLIS, Utc), Connect),
        (logical::TIMESTAMP, Timestamp(Encoding::MILLIS, Utc), Connect),
        ("io.debezium.time.Date", Date(Days), Debezium),
        ("io.debezium.time.IsoDate", Date(Iso), Debezium),
        ("io.debezium.time.StructuredDate", Date(Structured), Debezium),
        ("io.debezium.time.Time", Time(Encoding::MILLIS, Local), Debezium),
        ("io.debezium.time.MicroTime", Time(Encoding::MICROS, Local), Debezium),
        ("io.debezium.time.NanoTime", Time(Encoding::NANOS, Local), Debezium),
        ("io.debezium.time.IsoTime", Time(Iso, Local), Debezium),
        ("io.debezium.time.StructuredTime", Time(Structured, Local), Debezium),
        ("io.debezium.time.ZonedTime", Time(Iso, Utc), Debezium),
        ("io.debezium.time.StructuredZonedTime", Time(Structured, Utc), Debezium),
        ("io.debezium.time.Timestamp", Timestamp(Encoding::MILLIS, Local), Debezium),
        ("io.debezium.time.MicroTimestamp", Timestamp(Encoding::MICROS, Local), Debezium),
        ("io.debezium.time.NanoTimestamp", Timestamp(Encoding::NANOS, Local), Debezium),
        ("io.debezium.time.IsoTimestamp", Timestamp(Iso, Local), Debezium),
        ("io.debezium.time.StructuredTimestamp", Timestamp(Structured, Local), Debezium),
        ("io.debezium.time.ZonedTimestamp", Timestamp(Iso, Utc), Debezium),
        ("io.debezium.time.StructuredZonedTimestamp", Timestamp(Structured, Utc), Debezium),
        ("io.debezium.time.MicroDuration", Duration(Encoding::MICROS), Debezium),
        ("io.debezium.time.NanoDuration", Duration(Encoding::NANOS), Debezium),
        ("io.debezium.time.Interval", Duration(Iso), Debezium),
        ("io.debezium.time.StructuredDuration", Duration(Structured), Debezium),
        ("io.debezium.time.Year", Year, Debezium),
        (crate::typing::INSTANT, Timestamp(Encoding::MICROS, Utc), Levada),
        ("levada.sink.NanoInstant", Timestamp(Encoding::NANOS, Utc), Levada),
        (LISTED_MICROS, Timestamp(Encoding::MICROS, Utc), Listed),
        (LISTED_NANOS, Timestamp(Encoding::NANOS, Utc), Listed),
    ]
};

/// The schema name of a field of [`Origin::Listed`] whose numbers count microseconds.
pub const LISTED_MICROS: &str = "levada.sink.MicroTimestamp";
/// The schema name of a field of [`Origin::Listed`] whose numbers count nanoseconds.
pub const LISTED_NANOS: &str = "levada.sink.NanoTimestamp";

impl TimeType {
    /// The type of a schema's values: by its Avro logical type, or else by its name. Either counts only on a schema of the
    /// Connect type that it is defined for.
    pub fn of(schema: &Schema) -> Option<(Self, Origin)> {
        let avro = schema.parameters.get(LOGICAL_TYPE).and_then(|name| Self::of_avro(name, schema.kind));
        let named = || Self::by_name(schema).filter(|(time, _)| time.kind() == schema.kind);
        avro.map(|time| (time, Origin::Avro)).or_else(named)
    }

    /// The type by a schema's name alone, as Kafka Connect's own sinks and transforms see it.
    pub fn by_name(schema: &Schema) -> Option<(Self, Origin)> {
        match Self::named(schema.name.as_deref()?)? {
            (time, Origin::Levada) if schema.version.is_some() => Some((time, Origin::Parquet)),
            other => Some(other),
        }
    }

    /// The type with this schema name.
    pub fn named(name: &str) -> Option<(Self, Origin)> {
        NAMES.iter().find(|(known, ..)| *known == name).map(|(_, time, origin)| (*time, *origin))
    }

    /// The type that Avro calls `name`. Avro ignores a logical type on another type than its own.
    pub fn of_avro(name: &str, kind: SchemaType) -> Option<Self> {
        let native = NativeType::named(name).filter(|native| native.avro_name() == name && native.kind() == kind)?;
        match native {
            NativeType::Date => Some(Self::Date(Encoding::Days)),
            // Avro has no time of day in nanoseconds.
            NativeType::Time(TimeUnit::Nanos, _) | NativeType::Uuid => None,
            NativeType::Time(unit, clock) => Some(Self::Time(Encoding::Count(unit), clock)),
            NativeType::Timestamp(unit, clock) => Some(Self::Timestamp(Encoding::Count(unit), clock)),
        }
    }

    /// A schema name for this type: Connect's, or else Debezium's, or else Levada's.
    pub fn name(self) -> Option<&'static str> {
        NAMES.iter().find(|(_, time, _)| *time == self).map(|(name, ..)| *name)
    }

    /// How its values are encoded. `None` for a year.
    pub fn encoding(self) -> Option<Encoding> {
        match self {
            Self::Date(encoding)
            | Self::Time(encoding, _)
            | Self::Timestamp(encoding, _)
            | Self::Duration(encoding) => Some(encoding),
            Self::Year => None,
        }
    }

    /// The Connect type of its values.
    pub fn kind(self) -> SchemaType {
        match self.encoding() {
            Some(Encoding::Iso) => SchemaType::String,
            Some(Encoding::Structured) => SchemaType::Struct,
            Some(Encoding::Count(_)) if !matches!(self, Self::Time(Encoding::MILLIS, _)) => SchemaType::Int64,
            Some(Encoding::Count(_) | Encoding::Days) | None => SchemaType::Int32,
        }
    }

    /// The type of Parquet and Avro that holds it. Strings and structs have microseconds.
    pub fn native(self) -> Option<NativeType> {
        let unit = |encoding| if let Encoding::Count(unit) = encoding { unit } else { TimeUnit::Micros };
        match self {
            Self::Date(_) => Some(NativeType::Date),
            Self::Time(encoding, clock) => Some(NativeType::Time(unit(encoding), clock)),
            Self::Timestamp(encoding, clock) => Some(NativeType::Timestamp(unit(encoding), clock)),
            Self::Duration(_) | Self::Year => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_type_counts_only_on_its_own_connect_type() {
        let micros = TimeType::Timestamp(Encoding::MICROS, Clock::Local);
        let named = |kind| Schema::new(kind).named("io.debezium.time.MicroTimestamp");
        assert_eq!(TimeType::of(&named(SchemaType::Int64)), Some((micros, Origin::Debezium)));
        assert_eq!(TimeType::of(&named(SchemaType::String)), None);

        assert_eq!(TimeType::of_avro("local-timestamp-micros", SchemaType::Int64), Some(micros));
        for (name, kind) in [("timestamp-micros", SchemaType::Int32), ("utc-time-micros", SchemaType::Int64)] {
            assert_eq!(TimeType::of_avro(name, kind), None);
        }
    }
}
