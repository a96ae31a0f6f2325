//! Creates the table of a source table that has no row yet, and keeps it as its first record would create it.
//!
//! Such a table is *provisional*: it loses nothing if its columns are replaced. Its first record defines them once more,
//! and removes the mark before it is buffered. So an outdated description changes no table that has rows.
//!
//! Iceberg cannot drop a partition column, nor give its name to another. So only the first record partitions the table
//! by the source's columns.

use super::{Services, TableSink, target::loaded};
use crate::{
    assignment::Assignment,
    error::Failure,
    event::Event,
    row::{redefinition::redefine, schema::partition_spec},
};
use levada_connector_api::ConnectorError;
use levada_iceberg::{Commit, PartitionSpec, Schema, TableMetadata, catalog::CatalogError};
use std::collections::BTreeMap;

/// The table property that marks it.
const MARK: &str = "levada.provisional";
/// Attempts to change the table while others change it too.
const MAX_ATTEMPTS: usize = 10;

/// Another writer, or an earlier release, leaves the mark when it commits.
pub(crate) fn is_provisional(metadata: &TableMetadata) -> bool {
    metadata.properties.contains_key(MARK) && metadata.snapshots.is_empty()
}

impl TableSink {
    /// Gives a missing or provisional table the columns of `model`, which has no values.
    pub(super) fn create_empty(
        &mut self,
        model: &Event<'_>,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let mut new = self.definition(model, services)?;
        if self.exists() {
            return self.redefine(&new.schema, false, services, assignment);
        }

        new.properties.insert(MARK.to_owned(), "true".to_owned());
        if self.settings.partition_by.iter().any(|term| term.column != services.settings.added.commit_time) {
            new.spec = PartitionSpec::default();
        }

        let created = self.create_in_catalog(&new, services)?;
        self.adopt(created, None, services, assignment)
    }

    /// Lets the first record define a provisional table.
    pub(super) fn finalize(
        &mut self,
        event: &Event<'_>,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        self.redefine(&self.definition_by_record(event, services)?.schema, true, services, assignment)?;
        self.is_provisional = false;
        Ok(())
    }

    fn redefine(
        &mut self,
        wanted: &Schema,
        is_final: bool,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let Some(target) = &mut self.target else { return Ok(()) };

        for _ in 0..MAX_ATTEMPTS {
            target.reload(services, assignment)?;
            let metadata = loaded(target.table.as_ref())?.metadata();
            if !is_provisional(metadata) {
                return Ok(());
            }

            let removed = Vec::from_iter(is_final.then(|| MARK.to_owned()));
            let mut commit = Commit::set_properties(metadata, &target.branch, BTreeMap::new(), removed);
            let schema = redefine(metadata.schema()?, wanted, metadata.last_column_id, &target.partition_columns);
            if let Some(schema) = schema.clone() {
                let change = Commit::set_schema(metadata, schema).map_err(|error| Failure::unfollowed(&error))?;
                commit.requirements.retain(|own| !change.requirements.contains(own));
                commit.requirements.extend(change.requirements);
                commit.updates.extend(change.updates);
            }

            // Another engine may have partitioned it already.
            if is_final && target.partition_columns.is_empty() && !self.settings.partition_by.is_empty() {
                let schema = schema.as_ref().unwrap_or(metadata.schema()?);
                let spec = partition_spec(schema, &services.settings.keys, &self.settings)?;
                commit.select_spec(metadata, PartitionSpec { spec_id: metadata.next_spec_id(), ..spec });
            }
            if commit.updates.is_empty() {
                return Ok(());
            }

            match services.catalog.commit(&self.ident, &commit.requirements, &commit.updates) {
                Ok(committed) => return target.refresh(committed, services, assignment),
                Err(CatalogError::Conflict(_) | CatalogError::Unknown(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Err(ConnectorError::retriable("its schema could not be changed because of concurrent changes").into())
    }
}
