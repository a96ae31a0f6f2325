//! The tables in which applications read the source's position, and which copies are in step. They lie beside the offset table.

use super::{driver::Mirroring, state::quoted};
use crate::{
    Backend,
    sink::{
        Settings,
        database::{DriverResult, SinkError},
        naming::TableName,
        retry::ErrorClass,
    },
};
use jiff::Timestamp;
use levada_connector_api::Result;
use levada_table_sync::consistency::{Bookmark, Commit, Membership, Reason, Stored};

/// A connector's rows in `levada_position` and `levada_consistency`.
pub(in crate::sink) struct Positions {
    position: TableName,
    tables: TableName,
    connector: String,
}

impl Positions {
    pub(super) fn names(schema: Option<&String>) -> [TableName; 2] {
        ["levada_position", "levada_consistency"]
            .map(|name| TableName { schema: schema.cloned(), name: name.to_owned() })
    }

    pub(in crate::sink) fn new(settings: &Settings, connector: &str) -> Result<Self> {
        let [position, tables] = Self::names(settings.offsets_table_name()?.and_then(|name| name.schema).as_ref());
        Ok(Self { position, tables, connector: connector.to_owned() })
    }

    /// A table and a `WHERE` clause.
    fn rows<D: Mirroring>(&self, connection: &D::Connection, table: &TableName) -> String {
        format!(
            "{} WHERE connector = {}",
            quoted(D::backend(connection), table),
            D::literal(connection, &self.connector)
        )
    }

    /// The same for the row that says whether a topic's table is in step.
    pub(super) fn row_of<D: Mirroring>(&self, connection: &D::Connection, topic: &str) -> String {
        format!("{} AND topic = {}", self.rows::<D>(connection, &self.tables), D::literal(connection, topic))
    }

    /// Withdraws the claim that any table is in step. The position stays, so that none rejoins before a replay has reached it.
    pub(in crate::sink) async fn clear<D: Mirroring>(
        &self,
        database: &D,
        connection: &mut D::Connection,
    ) -> DriverResult<(), D> {
        let sql = format!("DELETE FROM {}", self.rows::<D>(connection, &self.tables));
        let cleared = match database.load_table(connection, &self.tables).await.map(|table| table.is_some()) {
            Ok(true) => D::query(connection, &format!("table {} cannot be written", self.tables), &sql).await.map(drop),
            other => other.map(drop),
        };
        match cleared {
            // Another mirror's user owns the table, so this one has no rows there.
            Err(error) if error.classify() == ErrorClass::Permanent => {
                tracing::debug!(%error, "the states of the tables are not cleared");
                Ok(())
            }
            other => other,
        }
    }

    /// Creates the missing tables, and reads the last cut.
    pub(in crate::sink) async fn open<D: Mirroring>(
        &self,
        database: &D,
        connection: &mut D::Connection,
    ) -> DriverResult<Stored, D> {
        self.create(database, connection).await?;
        let (action, mut stored) = ("the applied position cannot be read", Stored::default());
        let sql = format!("SELECT cut_offset, cut_sequence FROM {}", self.rows::<D>(connection, &self.position));
        let numbers: Vec<_> = D::query(connection, action, &sql)
            .await?
            .iter()
            .flatten()
            .filter_map(|number| number.parse().ok())
            .collect();
        let [offset, sequence] = numbers[..] else { return Ok(stored) };
        stored.bookmark = Bookmark { offset, sequence };
        let sql = format!("SELECT topic, reason FROM {}", self.rows::<D>(connection, &self.tables));
        for row in D::query(connection, action, &sql).await? {
            stored.tables.extend(<[String; 2]>::try_from(row).map(|[topic, reason]| (topic, Reason::named(&reason))));
        }
        Ok(stored)
    }

    async fn create<D: Mirroring>(&self, database: &D, connection: &mut D::Connection) -> DriverResult<(), D> {
        let backend = D::backend(connection);
        let (name, time, options) = match backend {
            Backend::Postgres => ("text", "timestamptz", ""),
            Backend::Sqlite => ("TEXT", "TEXT", ""),
            Backend::MySql | Backend::MariaDb => {
                ("VARCHAR(255)", "DATETIME(3)", " ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin")
            }
        };
        let of_position = format!(
            "source_position TEXT NOT NULL, source_time {time} NOT NULL, cut_offset BIGINT NOT NULL, \
             cut_sequence BIGINT NOT NULL, PRIMARY KEY (connector)"
        );
        let of_tables = format!(
            "topic {name} NOT NULL, source_table TEXT NOT NULL, in_step BOOLEAN NOT NULL, reason TEXT, exceptions TEXT, \
             PRIMARY KEY (connector, topic)"
        );
        for (table, columns) in [(&self.position, of_position), (&self.tables, of_tables)] {
            if database.load_table(connection, table).await?.is_none() {
                let sql =
                    format!("CREATE TABLE {} (connector {name} NOT NULL, {columns}){options}", quoted(backend, table));
                let created = D::query(connection, &format!("table {table} cannot be created"), &sql).await;
                // Another mirror may have created it meanwhile.
                if let Err(error) = created
                    && database.load_table(connection, table).await?.is_none()
                {
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    /// The statements that store a cut.
    pub(super) fn store_sql<D: Mirroring>(&self, connection: &D::Connection, commit: &Commit) -> String {
        let (backend, text) = (D::backend(connection), |text: &str| D::literal(connection, text));
        let (connector, position, Bookmark { offset, sequence }) =
            (text(&self.connector), text(&commit.applied.position), commit.bookmark);
        let time = Timestamp::from_millisecond(commit.applied.time_ms).unwrap_or_default().strftime("%F %T%.3f");
        let time = format!("'{time}{}'", if backend == Backend::Postgres { "+00" } else { "" });
        let is_mysql = matches!(backend, Backend::MySql | Backend::MariaDb);
        let upsert = if is_mysql { "ON DUPLICATE KEY UPDATE" } else { "ON CONFLICT (connector) DO UPDATE SET" };
        let mut statements = vec![format!(
            "INSERT INTO {} (connector, source_position, source_time, cut_offset, cut_sequence) \
             VALUES ({connector}, {position}, {time}, {offset}, {sequence}) {upsert} \
             source_position = {position}, source_time = {time}, cut_offset = {offset}, cut_sequence = {sequence}",
            quoted(backend, &self.position)
        )];
        let (delete, topics) =
            (format!("DELETE FROM {}", self.rows::<D>(connection, &self.tables)), commit.tables.keys());
        if commit.replaces_tables {
            statements.push(delete);
        } else if !commit.tables.is_empty() {
            statements.push(format!(
                "{delete} AND topic IN ({})",
                topics.map(|topic| text(topic)).collect::<Vec<_>>().join(", ")
            ));
        }
        let row = |(topic, Membership { table, reason, exceptions, .. }): (&String, &Membership)| {
            let remarks = [reason.map(Reason::name).unwrap_or_default(), exceptions.join(", ")];
            let remarks = remarks.map(|remark| if remark.is_empty() { "NULL".to_owned() } else { text(&remark) });
            format!("({connector}, {}, {}, {}, {})", text(topic), text(table), reason.is_none(), remarks.join(", "))
        };
        if !commit.tables.is_empty() {
            statements.push(format!(
                "INSERT INTO {} (connector, topic, source_table, in_step, reason, exceptions) VALUES {}",
                quoted(backend, &self.tables),
                commit.tables.iter().map(row).collect::<Vec<_>>().join(", ")
            ));
        }
        statements.join("; ")
    }
}
