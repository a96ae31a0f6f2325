//! A task's settings, independent of the dialect of its keys.

use super::{
    AivenConfig, ConfluentConfig, DebeziumConfig, JdbcUrl, NestedValues, OwnConfig,
    column_types::ColumnTypes,
    jdbc::{JdbcConnection, JdbcRows},
    own::{ExactlyOnceMode, Preset},
    preset::{MirrorSettings, has_naming_key},
};
use crate::{
    Backend, Losses,
    sink::{
        Dialect, KeyNames,
        naming::{self, NameRules, Naming, TableName},
    },
};
use levada_connector_api::{Config, ConnectorConfig, ConnectorError, Result, config::Secret};
use levada_connector_support::TypingRule;
use levada_table_sync::consistency;
use std::time::Duration;

/// How rows are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InsertMode {
    /// Insert new rows.
    Insert,
    /// Insert new rows, and update those whose key exists.
    Upsert,
    /// Only update rows whose key exists.
    Update,
}

/// Where key columns come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PkMode {
    /// There are no key columns.
    None,
    /// Topic, partition, offset.
    Kafka,
    /// The record's key.
    RecordKey,
    /// The record's value.
    RecordValue,
    /// The record's headers.
    RecordHeader,
}

/// Which fields of a value are written.
#[derive(Clone, Debug, Default)]
pub struct FieldFilter {
    include: Vec<String>,
    exclude: Vec<String>,
}

impl FieldFilter {
    /// Each entry is `field` or `topic:field`.
    fn new(include: Vec<String>, exclude: Vec<String>) -> Self {
        Self { include, exclude }
    }

    /// Whether it may leave a field out.
    pub fn is_selective(&self) -> bool {
        !self.include.is_empty() || !self.exclude.is_empty()
    }

    /// The fields that the include list names for any topic.
    pub(crate) fn included(&self) -> impl Iterator<Item = &str> {
        self.include.iter().map(|entry| entry.split_once(':').map_or(entry.as_str(), |(_, field)| field))
    }

    /// Whether a field of a topic is written.
    pub fn takes(&self, topic: &str, field: &str) -> bool {
        let named = |entry: &String| {
            entry == field || entry.strip_prefix(topic).and_then(|rest| rest.strip_prefix(':')) == Some(field)
        };
        (self.include.is_empty() || self.include.iter().any(named)) && !self.exclude.iter().any(named)
    }
}

/// A task's settings.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The dialect of the keys.
    pub dialect: Dialect,
    /// The dialect's key names, for error messages.
    pub keys: KeyNames,
    /// The URL, for its parameters.
    pub url: JdbcUrl,
    /// The user, from its key or the URL.
    pub user: Option<String>,
    /// The value of `connection.password`.
    pub password: Option<Secret>,
    /// The number of connection attempts, and the back-off between them.
    pub attempts: (u32, Duration),
    /// How rows are written.
    pub insert_mode: InsertMode,
    /// Where key columns come from.
    pub pk_mode: PkMode,
    /// The key fields. An empty list selects all.
    pub pk_fields: Vec<String>,
    /// Whether tombstones and delete events delete rows.
    pub delete: bool,
    /// Whether truncate events empty the table.
    pub truncate: bool,
    /// Whether to create missing tables.
    pub create: bool,
    /// Whether to add missing columns.
    pub evolve: bool,
    /// How tables are named.
    pub naming: Naming,
    /// The database's rules for identifiers.
    pub names: NameRules,
    /// Which fields are written.
    pub fields: FieldFilter,
    /// Zone of the session.
    pub zone: String,
    /// Whether the zone is UTC, so that nothing is shifted.
    pub utc: bool,
    /// The column for records whose value is a string.
    pub text_column: Option<String>,
    /// Fields that are treated as timestamps, regardless of their schema.
    pub timestamps: Vec<String>,
    /// Whether these are counted in nanoseconds instead of microseconds.
    pub timestamp_nanos: bool,
    /// Whether a null is replaced by its schema's default.
    pub replace_null: bool,
    /// The maximum number of consecutive retries.
    pub max_retries: u32,
    /// The back-off between retries.
    pub retry_backoff: Duration,
    /// The table of offsets, with `exactly.once.mode=transaction`.
    pub offsets_table: Option<String>,
    /// The placeholder for a value that the source did not receive.
    pub placeholder: String,
    /// Maps and structs become `jsonb`.
    pub nested: bool,
    /// Avro's logical types become the database's own.
    pub native: bool,
    /// Scale of new columns for decimals without one; `None` leaves them unconstrained.
    pub decimal_scale: Option<i32>,
    /// Whether to widen columns.
    pub widen: bool,
    /// Whether a preset's column of integers may gain fractions, also outside PostgreSQL.
    pub widens_integers: bool,
    /// The server may round and truncate values.
    pub rounding: bool,
    /// The value of `losses.allowed`.
    pub losses: Losses,
    /// Deferrable constraints are checked at the end.
    pub defer: bool,
    /// How values without a schema get one.
    pub typing: TypingRule,
    /// Set under `preset=mirror`.
    pub mirror: Option<MirrorSettings>,
    /// The value of `mirror.column.types`.
    pub column_types: ColumnTypes,
    /// The value of `mirror.id`.
    pub mirror_id: Option<String>,
}

/// Settings that all dialects have, under different key names.
struct Given {
    url: JdbcUrl,
    user: Option<String>,
    password: Option<Secret>,
    insert_mode: String,
    pk_mode: String,
    pk_fields: Vec<String>,
    zone: String,
    max_retries: i32,
    retry_backoff: Duration,
    own: OwnConfig,
}

/// The keys of a dialect.
pub(crate) fn config_def(dialect: Dialect) -> levada_connector_api::ConfigDef {
    match dialect {
        Dialect::Debezium => DebeziumConfig::config_def(),
        Dialect::Confluent => ConfluentConfig::config_def(),
        Dialect::Aiven => AivenConfig::config_def(),
    }
}

impl Settings {
    /// Whether a mirrored column's constant default is applied to the existing rows, which needs the source's types.
    pub(crate) fn fills_constants(&self) -> bool {
        self.mirror.is_some() && self.evolve && self.native && self.url.backend == Backend::Postgres
    }

    /// Whether the truncation of a change log's refill deletes only the rows that do not follow it.
    pub(crate) fn keeps_rows_in_refills(&self) -> bool {
        let is_keyed = matches!(self.pk_mode, PkMode::RecordKey | PkMode::RecordValue);
        let upserts = is_keyed && self.insert_mode == InsertMode::Upsert;
        self.truncate && upserts && self.mirror.is_none() && self.typing == TypingRule::None
    }

    /// The fields of the value by which rows are replaced or deleted. An empty list stands for the record's key.
    pub(crate) fn upsert_key(&self) -> Option<Vec<String>> {
        if self.insert_mode == InsertMode::Insert {
            return self.delete.then(Vec::new);
        }
        Some(if self.pk_mode == PkMode::RecordValue { self.pk_fields.clone() } else { Vec::new() })
    }

    /// Splits the name of a table that `key` gives.
    pub fn table_name(&self, text: &str, key: &str) -> Result<TableName, String> {
        naming::parse(text, self.names, self.url.database_for(self.user.as_deref()), key)
    }

    /// The table of offsets, with `exactly.once.mode=transaction`.
    pub fn offsets_table_name(&self) -> Result<Option<TableName>> {
        let (rules, database) = (NameRules { fold: false, ..self.names }, self.url.database_for(self.user.as_deref()));
        let parse = |name: &String| naming::parse(name, rules, database, "exactly.once.table");
        self.offsets_table.as_ref().map(parse).transpose().map_err(ConnectorError::config)
    }

    /// Parses a configuration in `dialect`.
    pub fn read(dialect: Dialect, config: &Config) -> Result<Self> {
        let url =
            || JdbcUrl::of_config(config).map_err(|reason| ConnectorError::config(format!("connection.url: {reason}")));
        let mut settings = match dialect {
            Dialect::Debezium => Self::debezium(DebeziumConfig::parse(config)?, url()?),
            Dialect::Confluent => Self::confluent(ConfluentConfig::parse(config)?, url()?),
            Dialect::Aiven => Self::aiven(AivenConfig::parse(config)?, url()?),
        }?;
        settings.rounding |= super::rules::rounds_by_default(config);
        if let Some(mirror) = &mut settings.mirror {
            mirror.has_naming_key = has_naming_key(config);
            mirror.has_whole_transactions = consistency::config::is_selected(config);
            // Only Debezium's sink has a key for this.
            settings.truncate |= dialect != Dialect::Debezium;
        }
        Ok(settings)
    }

    fn debezium(config: DebeziumConfig, url: JdbcUrl) -> Result<Self> {
        let given = Given {
            url,
            user: config.user,
            password: config.password,
            insert_mode: config.insert_mode,
            pk_mode: config.pk_mode,
            pk_fields: config.pk_fields.unwrap_or_default(),
            // If both keys are set, the newer one takes precedence.
            zone: config
                .zone_before
                .filter(|zone| config.zone == "UTC" && !zone.trim().is_empty())
                .unwrap_or(config.zone),
            max_retries: config.max_retries,
            retry_backoff: config.retry_backoff,
            own: config.own,
        };
        let mut settings = Self::common(Dialect::Debezium, given)?;
        let format = config.table_format_before.filter(|_| config.table_format == "${topic}");
        settings.naming = Naming::debezium(format.unwrap_or(config.table_format));
        settings.delete = config.delete;
        settings.truncate = config.truncate;
        (settings.create, settings.evolve) = (config.schema_evolution == "basic", config.schema_evolution == "basic");
        settings.names.fold &= !config.quote;
        settings.fields =
            FieldFilter::new(config.fields_include.unwrap_or_default(), config.fields_exclude.unwrap_or_default());
        Ok(settings)
    }

    fn confluent(config: ConfluentConfig, url: JdbcUrl) -> Result<Self> {
        let mut settings =
            Self::jdbc(Dialect::Confluent, url, config.connection, config.insert_mode, &config.rows, config.own)?;
        settings.attempts = (config.attempts.max(1).unsigned_abs(), config.attempts_backoff);
        settings.naming = Naming::jdbc(config.rows.table_format, Vec::new(), false);
        settings.names.fold &= config.quote.eq_ignore_ascii_case("never");
        settings.text_column = Some(config.text_column).filter(|name| !name.is_empty());
        settings.replace_null = config.replace_null;
        settings.timestamps = config.timestamp_fields;
        settings.timestamp_nanos = config.timestamp_precision == "nanoseconds";
        Ok(settings)
    }

    fn aiven(config: AivenConfig, url: JdbcUrl) -> Result<Self> {
        let mut settings =
            Self::jdbc(Dialect::Aiven, url, config.connection, config.insert_mode, &config.rows, config.own)?;
        let pair = |pair: &String| pair.split_once(':').map(|(topic, table)| (topic.to_owned(), table.to_owned()));
        let mapping = config.mapping.unwrap_or_default().iter().filter_map(pair).collect();
        settings.naming = Naming::jdbc(config.rows.table_format, mapping, config.normalize);
        settings.names.fold &= !config.quote;
        Ok(settings)
    }

    /// Reads the keys that Confluent and Aiven share.
    fn jdbc(
        dialect: Dialect,
        url: JdbcUrl,
        connection: JdbcConnection,
        insert_mode: String,
        rows: &JdbcRows,
        own: OwnConfig,
    ) -> Result<Self> {
        let given = Given {
            url,
            user: connection.user,
            password: connection.password,
            insert_mode,
            pk_mode: rows.pk_mode.clone(),
            pk_fields: rows.pk_fields.clone(),
            zone: rows.zone.clone(),
            max_retries: rows.max_retries,
            retry_backoff: rows.retry_backoff,
            own,
        };
        let mut settings = Self::common(dialect, given)?;
        settings.delete = rows.delete;
        (settings.create, settings.evolve) = (rows.create, rows.evolve);
        settings.fields = FieldFilter::new(rows.fields_whitelist.clone(), Vec::new());
        Ok(settings)
    }

    fn common(dialect: Dialect, given: Given) -> Result<Self> {
        let wrong = |reason: String| ConnectorError::config(format!("connection.url: {reason}"));
        let url = given.url;
        let user = url.user(given.user.as_deref()).map(str::to_owned);
        if user.is_none() && url.backend != Backend::Sqlite {
            return Err(wrong(format!("no user is given; set {}", dialect.key_names().user)));
        }
        let exactly_once = given.own.exactly_once == ExactlyOnceMode::Transaction;
        Ok(Self {
            dialect,
            keys: dialect.key_names(),
            names: NameRules::of(url.backend),
            url,
            user,
            password: given.password,
            attempts: (1, Duration::ZERO),
            insert_mode: match given.insert_mode.to_ascii_lowercase().as_str() {
                "upsert" => InsertMode::Upsert,
                "update" => InsertMode::Update,
                _ => InsertMode::Insert,
            },
            pk_mode: match given.pk_mode.as_str() {
                "kafka" => PkMode::Kafka,
                "record_key" => PkMode::RecordKey,
                "record_value" => PkMode::RecordValue,
                "record_header" => PkMode::RecordHeader,
                _ => PkMode::None,
            },
            pk_fields: given.pk_fields,
            delete: false,
            truncate: false,
            create: false,
            evolve: false,
            naming: Naming::debezium(String::new()),
            fields: FieldFilter::default(),
            utc: ["UTC", "Etc/UTC", "Z", "GMT", "UCT"].iter().any(|utc| utc.eq_ignore_ascii_case(&given.zone)),
            zone: given.zone,
            text_column: None,
            timestamps: Vec::new(),
            timestamp_nanos: false,
            replace_null: false,
            max_retries: given.max_retries.max(0).unsigned_abs(),
            retry_backoff: given.retry_backoff,
            offsets_table: exactly_once.then_some(given.own.offsets_table),
            placeholder: given.own.placeholder,
            nested: given.own.nested == NestedValues::Jsonb,
            native: given.own.native,
            decimal_scale: Some(given.own.decimal_scale).filter(|scale| given.own.native && *scale >= 0),
            widen: given.own.widen,
            widens_integers: given.own.widens_integers,
            rounding: given.own.rounding,
            losses: Losses::named(&given.own.losses),
            defer: given.own.defer,
            column_types: ColumnTypes::new(given.own.column_types.as_deref().unwrap_or_default()),
            mirror_id: given.own.mirror_id,
            mirror: (given.own.preset == Preset::Mirror).then_some(MirrorSettings {
                drops_columns: given.own.drop_columns,
                adopts_tables: given.own.adopt_tables,
                has_naming_key: false,
                has_whole_transactions: false,
                table_timeout: Duration::from_millis(given.own.table_timeout_ms as u64),
                parallel_tables: given.own.parallel_tables as usize,
            }),
            typing: TypingRule::of_keys(given.own.schema_file.as_deref(), given.own.schema_times, given.own.infer)
                .with_preset(matches!(given.own.preset, Preset::Json | Preset::Table))
                .validating(given.own.validate_schema),
        })
    }
}
