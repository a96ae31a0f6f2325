//! The target's side of a cutover: it sets the sequences, and stores the retirement.

use super::inventory::{self, SEQUENCES_PER_QUERY};
use crate::{
    catalog::{number, text},
    error::{Error, Result},
    jdbc,
    net::{Dialer, Sql, connect_to_primary, identifier, literal},
    survey::run,
};
use levada_connector_api::{self as api, Config, ConnectorError, Diagnostic};
use levada_connector_jdbc::sink::{Dialect, Settings, retirement::Fence, route::target_name};
use levada_table_sync::cutover::{
    CutoverTarget, Inventory, Name, Object, ObjectKind, Position, Retirement, SequenceValue,
};
use std::time::Duration;

const NO_FENCE: &str = "a cutover needs the sink's exactly.once.mode=transaction; remove that key";
/// A role may have got this setting for the sink's sake, and then keeps it for the application.
const REPLICA_ROLES: &str = "SELECT json_build_object('kind', 'setting', 'name', 'session_replication_role of ' || who, \
    'definition', format('it turns foreign keys and triggers off; before the application starts, run ALTER ROLE %s%s \
    RESET session_replication_role', who, ' IN DATABASE ' || quote_ident(datname))) \
    FROM pg_db_role_setting LEFT JOIN pg_database d ON d.oid = setdatabase, \
    LATERAL (SELECT coalesce(nullif(setrole, 0)::regrole::text, 'ALL')) r (who) \
    WHERE (setdatabase = 0 OR datname = current_database()) AND setconfig::text ILIKE '%session_replication_role=replica%'";

/// A PostgreSQL target.
pub(crate) struct Target;

/// Opens a session that finds unqualified tables as the sink does.
async fn connect(settings: &Settings) -> Result<Sql> {
    let (connection, login) =
        jdbc::connection(&settings.url, settings.user.as_deref(), settings.password.clone(), Duration::ZERO)
            .ok_or_else(|| Error::Setup("connection.url: no user is given; set connection.username".to_owned()))?;
    let options = jdbc::session_options(&settings.url, []);
    Box::pin(connect_to_primary(&Dialer::new(&connection)?, &login, None, &options)).await
}

/// Whether the server denies the setting with which the sink skips triggers and foreign keys.
async fn lacks_replica_role(sql: &Sql) -> Result<bool> {
    const ACTION: &str = "session_replication_role can't be tested";
    if sql.row(ACTION, "SELECT 1 WHERE current_setting('session_replication_role') = 'replica'").await?.is_some() {
        return Ok(false);
    }

    // The second statement gives `SET LOCAL` its transaction.
    match sql.rows(ACTION, "SET LOCAL session_replication_role = replica; SELECT 1").await {
        Err(error) if error.code() == Some("42501") => Ok(true),
        result => result.map(|_| false),
    }
}

impl CutoverTarget for Target {
    fn inventory(&self, config: &Config, names: &[Name]) -> api::Result<Inventory> {
        let settings = Settings::read(Dialect::Debezium, config)?;
        let has_offsets = settings.offsets_table_name()?.is_some();
        run(Box::pin(async {
            let sql = connect(&settings).await?;
            let row = sql.row("the default schema can't be read", "SELECT current_schema()").await?;
            let default = row.as_ref().and_then(|row| row.get(0)).unwrap_or("public");
            let mut found = inventory::read(&sql, "UPDATE").await?;
            found.lacks_replica_role = lacks_replica_role(&sql).await?;
            found.names.extend(names.iter().filter_map(|name| {
                let copy = target_name(&settings, "", &name.0, &name.1).ok()?;
                Some((name.clone(), Name(copy.schema.unwrap_or_else(|| default.to_owned()), copy.name)))
            }));
            found.objects.extend(inventory::list::<Object>(&sql, REPLICA_ROLES).await?);
            found.objects.extend(settings.fields.is_selective().then(|| Object {
                kind: ObjectKind::Setting,
                name: "the sink's field list".to_owned(),
                definition: "the target lacks the values of the columns that it leaves out".to_owned(),
                ..Object::default()
            }));
            found.obstacles.extend((!has_offsets).then(|| Diagnostic::stalled(NO_FENCE)));
            Ok(found)
        }))
    }

    fn retirement(&self, config: &Config, sink: &str) -> api::Result<Option<Retirement>> {
        let settings = Settings::read(Dialect::Debezium, config)?;
        run(Box::pin(async {
            let row = connect(&settings).await?.row("the cutover can't be looked up", &Fence::query(sink)).await?;
            Ok(row.map(|row| Fence::parse(row.get(0).unwrap_or_default())))
        }))
    }

    fn retire(
        &self,
        config: &Config,
        sink: &str,
        values: &[SequenceValue],
        retirement: &Retirement,
    ) -> api::Result<()> {
        let settings = Settings::read(Dialect::Debezium, config)?;
        let fence = Fence::new(&settings, sink)?.ok_or_else(|| ConnectorError::config(NO_FENCE))?;
        run(Box::pin(async {
            let mut sql = connect(&settings).await?;
            let strict = ["lock_timeout = '5s'", "synchronous_commit = on", "row_security = off", "jit = off"];
            sql.set("the session can't be prepared", &strict).await?;
            for values in values.chunks(SEQUENCES_PER_QUERY) {
                let statements: Vec<_> = values.iter().map(advance_sql).collect();
                sql.execute("the sequences can't be set", &statements.join("; ")).await?;
            }
            store(&sql, &fence, sink, retirement).await
        }))
    }
}

fn quoted(Name(schema, name): &Name) -> String {
    format!("{}.{}", identifier(schema), identifier(name))
}

/// The statement that sets a sequence. It can be repeated.
fn advance_sql(value: &SequenceValue) -> String {
    let (name, value, is_used, may_go_back) = match value {
        SequenceValue::Position(name, Position { value, is_used }) => {
            return format!("SELECT setval({}, {value}, {is_used})", literal(&quoted(name)));
        }
        SequenceValue::AtLeast(name, Position { value, is_used }) => {
            (name, format!("SELECT {value}"), *is_used, "seqcycle OR NOT is_called")
        }
        // A default may also build a string from the number, which then cannot be found.
        SequenceValue::PastColumn(name, (table, column)) => {
            let (table, column) = (quoted(table), identifier(column));
            let last =
                |order| format!("(SELECT {column} FROM {table} WHERE {column} IS NOT NULL ORDER BY 1 {order} LIMIT 1)");
            let text = format!("(CASE WHEN seqincrement > 0 THEN {} ELSE {} END)::text", last("DESC"), last("ASC"));
            (name, format!("SELECT substring({text} FROM '^-?[0-9]+$')::numeric"), true, "false")
        }
    };
    format!(
        "SELECT setval(seqrelid, v::int8, {is_used}) FROM {}, pg_sequence, LATERAL ({value}) wanted (v) \
         WHERE seqrelid = {}::regclass AND ({may_go_back} OR ((v::numeric - last_value) * seqincrement, {is_used}) > (0, is_called))",
        quoted(name),
        literal(&quoted(name))
    )
}

/// The constraint waits for the sink's open transactions, and excludes all later ones. So the offsets that follow it are final.
async fn store(sql: &Sql, Fence { table, name }: &Fence, sink: &str, retirement: &Retirement) -> Result<()> {
    const ACTION: &str = "the sink can't be retired";
    let (sink, comment) = (literal(sink), literal(&serde_json::to_string(retirement).unwrap_or_default()));
    let statements = format!(
        "BEGIN; ALTER TABLE {table} ADD CONSTRAINT {name} CHECK (connector <> {sink}) NOT VALID; \
         COMMENT ON CONSTRAINT {name} ON {table} IS {comment}; SELECT topic, next_offset FROM {table} WHERE connector = {sink}"
    );
    for row in sql.rows(ACTION, &statements).await? {
        let (topic, next_offset) = (text(&row, 0)?, number::<i64>(&row, 1)?);
        if retirement.end_offsets.get(topic).is_some_and(|end| next_offset > *end) {
            sql.execute(ACTION, "ROLLBACK").await?;
            return Err(Error::Setup(format!("the source is still being written to: topic {topic} has a new change")));
        }
    }
    sql.execute(ACTION, "COMMIT").await
}
