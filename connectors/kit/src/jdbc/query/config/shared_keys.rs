//! The keys that Confluent's source shares with its fork, Aiven's, and Levada's own keys.

use crate::jdbc::url;
use levada_connector_api::{ConfigEnum, ConnectorConfig, SchemaType, config::Secret};
use std::time::Duration;

/// How new rows are detected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub enum Mode {
    /// Every poll reads all rows.
    Bulk,
    /// By a column that increases with each new row.
    Incrementing,
    /// By columns with the time of the last change.
    Timestamp,
    /// By both kinds of columns.
    #[config(name = "timestamp+incrementing")]
    TimestampIncrementing,
}

impl Mode {
    /// Whether it uses timestamp columns.
    pub fn uses_timestamp(self) -> bool {
        matches!(self, Self::Timestamp | Self::TimestampIncrementing)
    }

    /// Whether it uses an incrementing column.
    pub fn uses_incrementing(self) -> bool {
        matches!(self, Self::Incrementing | Self::TimestampIncrementing)
    }
}

/// How `numeric` is represented.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub enum NumericMapping {
    /// As Connect's Decimal.
    #[config(name = "none")]
    None,
    /// Whole numbers of at most 18 digits as integers.
    #[config(name = "precision_only")]
    PrecisionOnly,
    /// Like `PrecisionOnly`, and fractions of at most 18 digits as doubles.
    #[config(name = "best_fit")]
    BestFit,
    /// Like `PrecisionOnly`, and all fractions as doubles.
    #[config(name = "best_fit_eager_double")]
    BestFitEagerDouble,
}

/// What a decimal column becomes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NumericForm {
    /// An integer of this type.
    Integer(SchemaType),
    /// A double.
    Double,
    /// Connect's Decimal.
    Decimal,
}

impl NumericMapping {
    /// The form of a column with this precision and scale.
    pub fn form(self, precision: i32, scale: i32) -> NumericForm {
        // A negative scale adds that many digits.
        let digits = precision - scale.min(0);
        // A 64-bit integer can hold any 18 digits.
        let is_short = digits <= 18;
        match self {
            Self::None => NumericForm::Decimal,
            _ if is_short && scale <= 0 => NumericForm::Integer(match digits {
                10.. => SchemaType::Int64,
                5..10 => SchemaType::Int32,
                3..5 => SchemaType::Int16,
                _ => SchemaType::Int8,
            }),
            Self::BestFit if is_short && scale > 0 => NumericForm::Double,
            Self::BestFitEagerDouble if scale > 0 => NumericForm::Double,
            _ => NumericForm::Decimal,
        }
    }
}

/// How to represent a `numeric` without precision and scale, which Connect's Decimal cannot express.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub enum UnboundNumeric {
    /// As a Decimal of scale 127, like Confluent's connector.
    Decimal,
    /// As a Decimal of scale 0. A value with a fraction is an error.
    Whole,
    /// As a string.
    String,
    /// As a double.
    Double,
}

/// How to represent types that the Java connectors omit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub enum Other {
    /// Omit the column, with a warning.
    Skip,
    /// As the server's text.
    String,
}

/// Isolation of the transaction that reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub enum Isolation {
    /// The server's default.
    #[config(name = "DEFAULT")]
    Default,
    /// Read uncommitted.
    #[config(name = "READ_UNCOMMITTED")]
    ReadUncommitted,
    /// Read committed.
    #[config(name = "READ_COMMITTED")]
    ReadCommitted,
    /// Repeatable read.
    #[config(name = "REPEATABLE_READ")]
    RepeatableRead,
    /// Serializable.
    #[config(name = "SERIALIZABLE")]
    Serializable,
}

impl Isolation {
    /// The clause that follows `BEGIN`.
    pub fn sql(self) -> &'static str {
        match self {
            Self::Default => "",
            Self::ReadUncommitted => " ISOLATION LEVEL READ UNCOMMITTED",
            Self::ReadCommitted => " ISOLATION LEVEL READ COMMITTED",
            Self::RepeatableRead => " ISOLATION LEVEL REPEATABLE READ",
            Self::Serializable => " ISOLATION LEVEL SERIALIZABLE",
        }
    }
}

/// The keys of both dialects.
#[derive(Clone, Debug, ConnectorConfig)]
#[expect(dead_code, reason = "some keys are known and have no effect")]
pub(crate) struct SharedKeys {
    /// `jdbc:postgresql://host:port/database?parameters`, the same with `jdbc:mysql:` or `jdbc:mariadb:`, or
    /// `jdbc:sqlite:FILE`. Several hosts are tried in order.
    #[config(key = "connection.url", importance = "high", secret, required, check = url::check, group = "Database")]
    pub url: String,
    /// User.
    #[config(key = "connection.user", importance = "high", group = "Database")]
    pub user: Option<String>,
    /// Password of the user.
    #[config(key = "connection.password", importance = "high", group = "Database")]
    pub password: Option<Secret>,
    /// How often a connection is tried before the task counts as failed.
    #[config(key = "connection.attempts", default = "3", min = 1, importance = "low", group = "Database")]
    pub attempts: i32,
    /// Time between these tries.
    #[config(key = "connection.backoff.ms", default = "10000", importance = "low", group = "Database")]
    pub attempts_backoff: Duration,
    /// Has no effect: `connection.url` selects the database.
    #[config(
        key = "dialect.name",
        default = "",
        one_of("", "PostgreSqlDatabaseDialect", "MySqlDatabaseDialect", "SqliteDatabaseDialect"),
        importance = "low",
        group = "Database"
    )]
    pub dialect: String,
    /// Tables to read: `table`, `schema.table` or the same in quotes. All when it is empty.
    #[config(key = "table.whitelist", default = "", group = "Database")]
    pub whitelist: Vec<String>,
    /// Tables not to read.
    #[config(key = "table.blacklist", default = "", group = "Database")]
    pub blacklist: Vec<String>,
    /// MySQL and MariaDB: the databases to read, with `%` and `_` as in LIKE; by default that of `connection.url`.
    #[config(key = "catalog.pattern", group = "Database")]
    pub catalog: Option<String>,
    /// Schemas of tables, with `%` and `_` as in LIKE.
    #[config(key = "schema.pattern", group = "Database")]
    pub schema: Option<String>,
    /// Kinds of tables: `TABLE`, `PARTITIONED TABLE`, `VIEW`, `MATERIALIZED VIEW`, `FOREIGN TABLE`. Partitions are tables.
    #[config(key = "table.types", default = "TABLE", importance = "low", group = "Connector")]
    pub table_types: Vec<String>,
    /// How `numeric(p,s)` is represented: `none` (Decimal), `precision_only`, `best_fit`, `best_fit_eager_double`.
    #[config(key = "numeric.mapping", importance = "low", group = "Database")]
    pub numeric: Option<NumericMapping>,
    /// The older word for `numeric.mapping=precision_only`.
    #[config(key = "numeric.precision.mapping", default = "false", importance = "low", group = "Database")]
    pub numeric_precision: bool,
    /// Zone that columns of type `timestamp` are in.
    #[config(key = "db.timezone", default = "UTC", non_empty, group = "Database")]
    pub zone: String,
    /// How new rows are detected: `bulk`, `incrementing`, `timestamp`, `timestamp+incrementing`.
    #[config(key = "mode", importance = "high", required, group = "Mode")]
    pub mode: Mode,
    /// Column that grows with each new row; when it is empty, the identity or serial column.
    #[config(key = "incrementing.column.name", default = "", group = "Mode")]
    pub incrementing: String,
    /// Columns with the time of the last change; the first that is not null counts.
    #[config(key = "timestamp.column.name", default = "", group = "Mode")]
    pub timestamps: Vec<String>,
    /// Reject columns of `mode` that may be null: such rows would never be read.
    #[config(key = "validate.non.null", default = "true", importance = "low", group = "Mode")]
    pub non_null: bool,
    /// How far behind the server's clock is read, for rows that are written with a time that has passed.
    #[config(key = "timestamp.delay.interval.ms", default = "0", importance = "high", group = "Mode")]
    pub delay: Duration,
    /// A query to read instead of tables; it may have a WHERE of its own.
    #[config(key = "query", default = "", group = "Mode")]
    pub query: String,
    /// Time from one reading of a table to the next.
    #[config(key = "poll.interval.ms", default = "5000", importance = "high", group = "Connector")]
    pub poll_interval: Duration,
    /// Interval between checks for new and dropped tables.
    #[config(key = "table.poll.interval.ms", default = "60000", importance = "low", group = "Connector")]
    pub table_poll_interval: Duration,
    /// Begins the names of topics, before the table's; with `query` the whole name.
    #[config(key = "topic.prefix", importance = "high", required, group = "Connector")]
    pub prefix: String,
    /// Read only what no transaction in progress can still add to: no row is missed because it was committed later than
    /// the rows after it. Rows are delayed while transactions that write stay open. PostgreSQL only.
    #[config(key = "wait.for.transactions", default = "true", group = "Levada")]
    pub wait: bool,
    /// `numeric` without precision: `decimal` (a Decimal of scale 127), `whole` (a Decimal of scale 0, fractions are an error),
    /// `string`, `double`. When it is not set, the form that the Java connector gives it: Confluent's `decimal`, Aiven's `whole`.
    #[config(key = "numeric.unbound.mapping", importance = "low", group = "Levada")]
    pub unbound: Option<UnboundNumeric>,
    /// Types that the Java connectors have no form for (arrays, ranges, intervals, addresses, ...): `skip` leaves such
    /// columns out with a warning, `string` gives the server's text.
    #[config(key = "other.types.mapping", default = "skip", importance = "low", group = "Levada")]
    pub other: Other,
}
