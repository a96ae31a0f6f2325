//! How a mirrored table's stored state takes part in its loads and its renames.

use super::steps::Planner;
use crate::{
    assignment::Assignment,
    error::Failure,
    index::KeyIndex,
    mirror::Tracked,
    offsets::Offsets,
    table::{
        Services,
        rename::Renamed,
        target::{Link, Target},
    },
};
use levada_connector_api::ConnectorError;
use levada_iceberg::{TableMetadata, catalog::TableIdent};
use std::sync::Arc;

impl Link for Tracked {
    const HAS_HOME: bool = false;
    const AWAITS_ROWS: bool = true;
    const KEEPS_STAGED_SNAPSHOTS: bool = true;

    fn topic(&self) -> Option<&str> {
        Some(&self.state.owner.topic)
    }

    fn refresh(
        target: &mut Target<Self>,
        metadata: &mut Arc<TableMetadata>,
        services: &Services,
    ) -> Result<bool, Failure> {
        let has_changed = target.link.refresh(metadata)?;
        let state = &target.link.state;
        target.staging = state.resync.as_ref().map(|resync| resync.staging);

        let Some(layout) = state.active().filter(|_| has_changed) else { return Ok(true) };
        if target.mapper.set_identity(metadata.schema()?, layout.identity()) {
            return Ok(true);
        }

        let spare = services.spare_indexes.lock().remove(&target.uuid);
        let spare = spare.filter(|(ids, _)| *ids == target.mapper.id_field_ids());
        target.index = spare.map_or_else(|| KeyIndex::new(Arc::clone(&services.pages)), |(_, index)| index);
        Ok(false)
    }

    fn read_offsets(
        target: &Target<Self>,
        metadata: &TableMetadata,
        _: &Services,
        _: &Assignment,
    ) -> Result<Offsets, ConnectorError> {
        let mut offsets = Offsets::read(metadata, &target.branch, &target.offsets_key)?;
        if target.link.has_foreign_offsets() {
            offsets.clear();
        }
        Ok(offsets)
    }
}

impl Renamed for Tracked {
    fn former_name(&self) -> Option<TableIdent> {
        let (namespace, name) = self.state.former_name.clone()?;
        Some(TableIdent { namespace, name })
    }

    fn store_former_name(
        target: &mut Target<Self>,
        services: &Services,
        assignment: &Assignment,
    ) -> Result<(), Failure> {
        let metadata = target.reload(services, assignment)?;
        let TableIdent { namespace, name } = target.ident.clone();

        let planner = Planner::new(target, &metadata, &services.settings.keys)?;
        let transition = planner.store(|state| state.former_name = Some((namespace, name)))?;
        transition.commit(target, &metadata, None, services, assignment)
    }
}
