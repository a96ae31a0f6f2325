//! Describes the tables that a mirroring sink would write, for `levada mirror`. Nothing is changed.

use crate::{
    config::Settings,
    doctor::Impatient,
    error::Failure,
    mirror::{State, table_name},
};
use levada_connector_api::{Config, Diagnostic, Result};
use levada_iceberg::{
    Error, MAIN_BRANCH, Table,
    catalog::{CatalogError, LoadedTable},
};
use levada_table_sync::setup::survey::{SourceTable, TargetSurvey, TargetTable};
use std::sync::Arc;

/// Describes the target of an Iceberg sink with `preset=mirror`.
pub(crate) fn survey_target(config: &Config, tables: &[SourceTable]) -> Result<TargetSurvey> {
    let settings = Settings::read(config)?;
    let catalog = settings.catalog.open(Arc::new(Impatient))?;
    catalog.check()?;
    let mut survey = TargetSurvey::default();
    for table in tables {
        // The default names do not use the topic.
        let ident = table_name(&settings.routing, "", &table.schema, &table.name);
        let loaded = match catalog.load_table(&ident) {
            Err(CatalogError::NotFound(_)) => None,
            loaded => Some(loaded.map_err(|error| Failure::from(error).of_table(&ident))?),
        };
        let has_rows = loaded.as_ref().map_or(Ok(false), |loaded| has_rows(loaded, MAIN_BRANCH, &settings));
        let has_rows = has_rows.map_err(|failure| failure.of_table(&ident))?;

        // A table with rows is rejected for these.
        if let Some(rival) = loaded.filter(|_| !has_rows).and_then(|loaded| rival(&loaded, config, &settings)) {
            survey.obstacles.push(Diagnostic::stalled(format!(
                "connector {rival} mirrors into table {ident}; choose another target, or adopt the table if that mirror has ended"
            )));
        }
        survey.tables.push(TargetTable { name: ident.to_string(), rows: has_rows.into(), has_more_rows: has_rows });
    }
    Ok(survey)
}

/// The other mirror's sink that has a table, unless this one may take it over.
fn rival(loaded: &LoadedTable, config: &Config, settings: &Settings) -> Option<String> {
    let owner = State::read(&loaded.metadata).ok()??.owner;
    let is_own = owner.connector == *config.get("name")? && owner.mirror_id == settings.keys.mirror_id;
    (!is_own && !settings.keys.takes_over).then_some(owner.connector)
}

/// Whether a branch has a row. One without a commit starts from the main branch.
pub(crate) fn has_rows(loaded: &LoadedTable, branch: &str, settings: &Settings) -> Result<bool, Failure> {
    let LoadedTable { metadata, storage, .. } = loaded;
    let Some(head) = metadata.head(branch).or_else(|| metadata.head(MAIN_BRANCH)) else { return Ok(false) };
    let table = Table::new(Arc::clone(metadata), Arc::clone(storage), settings.write_properties.clone())?;
    let first: Vec<_> = metadata.schema()?.fields.iter().take(1).cloned().collect();
    match table.scan(head.snapshot_id, &first).and_then(|mut rows| Ok(rows.next_row()?.is_some())) {
        // The scan cannot apply them, so the table may have rows.
        Err(Error::EqualityDeletes { .. }) => Ok(true),
        found => Ok(found?),
    }
}
