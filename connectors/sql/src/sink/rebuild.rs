//! Alters a SQLite table within the open transaction. SQLite cannot alter a type, a key or `NOT NULL`, so for these the table
//! is built again from its edited definition, with its indexes and triggers. Views refer to it by name, and keep working.

use super::table_text::TableText;
use crate::{
    catalog::Table,
    connection::Connection,
    error::{Error, Result},
    literal,
};
use levada_connector_jdbc::{
    Backend,
    sink::mirror::{Alteration, blocking_views},
};

/// The name that a table has only within the transaction.
const PASSING: &str = "levada_rebuilding";

fn quote(name: &str) -> String {
    Backend::Sqlite.quote(name)
}

fn text(value: &str) -> String {
    literal::string(Backend::Sqlite, value)
}

pub(super) async fn alter(connection: &mut Connection, table: &Table, alteration: &Alteration) -> Result<()> {
    let alter = format!("ALTER TABLE {}", table.sql);
    match alteration {
        // The new name may differ only in case.
        Alteration::Rename(new) => {
            let sql = format!("{alter} RENAME TO {PASSING}; ALTER TABLE {PASSING} RENAME TO {}", quote(&new.name));
            run(connection, sql).await
        }
        Alteration::Columns { dropped, ordered, added, .. } => {
            // A table must keep a column, so the drops come last, under other names.
            let spare = |index: usize| format!("levada_dropping_{index}");
            for (index, name) in dropped.iter().enumerate() {
                run(connection, format!("{alter} RENAME COLUMN {} TO {}", quote(name), spare(index))).await?;
            }
            for (from, to) in ordered {
                run(connection, format!("{alter} RENAME COLUMN {} TO {}", quote(from), quote(to))).await?;
            }
            for column in added {
                run(connection, format!("{alter} ADD COLUMN {}", column.sql(Backend::Sqlite))).await?;
            }
            for (index, name) in dropped.iter().enumerate() {
                drop_column(connection, table, name, &spare(index)).await?;
            }
            Ok(())
        }
        Alteration::Retype { name, sql_type, .. } => {
            rebuild(connection, table, |text| text.retype(name, sql_type)).await
        }
        Alteration::AllowNull(columns) => rebuild(connection, table, |text| text.set_not_null(columns, false)).await,
        Alteration::ForbidNull(columns) => rebuild(connection, table, |text| text.set_not_null(columns, true)).await,
        Alteration::DropKey => rebuild(connection, table, TableText::drop_key).await,
        Alteration::AddKey(key) => rebuild(connection, table, |text| text.add_key(key)).await,
    }
}

async fn run(connection: &mut Connection, sql: String) -> Result<()> {
    connection.run(&format!("`{sql}` failed"), &sql).await.map(drop)
}

async fn strings(connection: &mut Connection, sql: String) -> Result<Vec<String>> {
    Ok(connection.rows("the schema cannot be read", sql).await?.iter().map(|row| row.text(0)).collect())
}

/// Drops the column `name`, which is called `spare` by now, with its indexes. The rename has marked what refers to it.
async fn drop_column(connection: &mut Connection, table: &Table, name: &str, spare: &str) -> Result<()> {
    let users = |kind: &str| format!("SELECT name FROM sqlite_schema WHERE type = '{kind}' AND instr(sql, '{spare}')");
    let views = strings(connection, users("view")).await?;
    if !views.is_empty() {
        let drops: Vec<_> = views.iter().map(|view| format!("DROP VIEW {};", Backend::Postgres.quote(view))).collect();
        return Err(Error::Runtime(blocking_views(&table.name, name, "dropped", drops.join(" ")).into()));
    }
    for index in strings(connection, users("index")).await? {
        run(connection, format!("DROP INDEX {}", quote(&index))).await?;
    }
    let action = format!("column {name} of table {} cannot be dropped", table.name);
    connection.run(&action, format!("ALTER TABLE {} DROP COLUMN {spare}", table.sql)).await.map(drop)
}

pub(super) async fn rebuild(
    connection: &mut Connection,
    table: &Table,
    edit: impl FnOnce(&mut TableText),
) -> Result<()> {
    let own = format!(
        "SELECT sql FROM sqlite_schema WHERE tbl_name = {} COLLATE NOCASE AND sql IS NOT NULL",
        text(&table.name.name)
    );
    let create = strings(connection, format!("{own} AND type = 'table'")).await?;
    let mut definition = (create.first().and_then(|sql| TableText::parse(sql)))
        .ok_or_else(|| Error::Record(format!("{} is not an ordinary table, so it cannot be altered", table.name)))?;
    edit(&mut definition);
    let dependents = strings(connection, format!("{own} AND type <> 'table'")).await?;
    let columns: Vec<_> =
        table.columns.iter().filter(|column| !column.generated).map(|column| quote(&column.name)).collect();
    let (name, columns) = (&table.sql, columns.join(", "));
    // Without the pragma, the rename would fail on the views of the table that was just dropped.
    let sql = format!(
        "{}; INSERT INTO {PASSING} ({columns}) SELECT {columns} FROM {name}; DROP TABLE {name}; PRAGMA legacy_alter_table = ON; \
         ALTER TABLE {PASSING} RENAME TO {}; PRAGMA legacy_alter_table = OFF",
        definition.sql(PASSING),
        quote(&table.name.name)
    );
    for sql in [sql].into_iter().chain(dependents) {
        connection.run(&format!("table {} cannot be rebuilt", table.name), sql).await?;
    }
    Ok(())
}
