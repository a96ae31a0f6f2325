//! Finds the other mirrors that have tables which a sink is about to write. Nothing is changed.

use super::{
    Dialect,
    check::Checks,
    database::DriverResult,
    mirror::{Mirroring, Store, quoted, read_retirement},
    route::target_name,
};
use crate::{Backend, runtime::run_check};
use levada_connector_api::{Config, Diagnostic, Remedy};
use levada_table_sync::setup::survey::SourceTable;
use std::collections::BTreeMap;

/// The tables that a message names.
const NAMED_TABLES: usize = 20;

/// One report for each such mirror. There is none if the target cannot be read, which its survey reports.
pub fn rival_mirrors<D: Mirroring + Checks>(config: &Config, tables: &[SourceTable]) -> Vec<Diagnostic> {
    let Some(connector) = config.get("name") else { return Vec::new() };

    let found = run_check(async {
        let database = D::new(Dialect::Debezium, config)?;
        let Some(mut connection) = database.connect_for_check().await? else { return Ok(Vec::new()) };

        let found = find(&database, &mut connection, connector.trim(), tables).await;
        D::close(connection).await;
        found
    });
    found.ok().flatten().and_then(Result::ok).unwrap_or_default()
}

async fn find<D: Mirroring>(
    database: &D,
    connection: &mut D::Connection,
    connector: &str,
    tables: &[SourceTable],
) -> DriverResult<Vec<Diagnostic>, D> {
    let settings = database.settings();
    let store = Store::new(settings, connector)?;
    if !store.exists(database, connection).await? {
        return Ok(Vec::new());
    }

    // A MySQL server that ignores case is left to the task.
    let backend = D::backend(connection);
    let comparable = |name: String| if backend == Backend::Sqlite { name.to_ascii_lowercase() } else { name };
    let claims = store.foreign_claims::<D>(connection).await?;
    let owners: BTreeMap<_, _> = claims.into_iter().map(|[table, owner]| (comparable(table), owner)).collect();

    let mut taken = BTreeMap::<_, Vec<_>>::new();
    for name in tables.iter().filter_map(|table| target_name(settings, "", &table.schema, &table.name).ok()) {
        if let Some(owner) = owners.get(&comparable(quoted(backend, &name))) {
            taken.entry(owner).or_default().push(name.to_string());
        }
    }

    let mut found = Vec::from_iter(store.namesake::<D>(connection).await?);
    for (owner, mut names) in taken {
        if read_retirement::<D>(connection, owner).await?.is_some() {
            let table = &names[0];
            let text =
                format!("table {table} belongs to an application since the cutover of {owner}; use another target");
            found.push(Diagnostic::stalled(text));
            continue;
        }

        let count = names.len();
        names.truncate(NAMED_TABLES);
        let text = format!(
            "connector {owner} already mirrors into {count} of these tables ({}); choose another target, or a prefix for \
             its schemas",
            names.join(", ")
        );
        let remedy =
            Remedy::sql("If that mirror has ended, run in the target", store.forget_all_sql::<D>(connection, owner));
        found.push(Diagnostic::stalled(text).with_remedy(remedy));
    }
    Ok(found)
}
