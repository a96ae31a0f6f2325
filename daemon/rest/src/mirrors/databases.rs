//! What the binary supplies to mirrors: the functions of the built-in connectors beyond the connector API, and the router.

use super::endpoint::TargetKind;
use crate::{RestState, error::RestError};
use axum::Router;
use levada_connector_api::{Config, Result};
use levada_connector_cdc::mirror::survey::{SourceSurvey, SourceTable, TargetSurvey};
use tokio::sync::Mutex;

type SurveySource = fn(&Config) -> Result<SourceSurvey>;
/// Drops the slot, and with `true` the publication. Returns what it had to leave.
type ReleaseSource = fn(&Config, bool) -> Result<Vec<String>>;
type SurveyTarget = fn(&Config, &[SourceTable]) -> Result<TargetSurvey>;

/// The databases that mirrors can use in this build. All functions block.
#[derive(Debug)]
pub struct Mirrors {
    /// Builds the routes through which a mirror's connectors are managed.
    pub(super) router: fn(RestState) -> Router,
    source: Option<(SurveySource, ReleaseSource)>,
    targets: Vec<(TargetKind, SurveyTarget)>,
    /// Held while a mirror is created or removed.
    pub(super) changing: Mutex<()>,
}

impl Mirrors {
    /// Supports no database yet. `router` is the crate's own, which depends on this module.
    pub fn new(router: fn(RestState) -> Router) -> Self {
        Self { router, source: None, targets: Vec::new(), changing: Mutex::default() }
    }

    /// Adds PostgreSQL as a source.
    #[must_use]
    pub fn with_source(self, survey: SurveySource, release: ReleaseSource) -> Self {
        Self { source: Some((survey, release)), ..self }
    }

    /// Adds a kind of target.
    #[must_use]
    pub fn with_target(mut self, kind: TargetKind, survey: SurveyTarget) -> Self {
        self.targets.push((kind, survey));
        self
    }

    pub(super) fn source(&self) -> Result<(SurveySource, ReleaseSource), RestError> {
        self.source.ok_or_else(|| missing("source", TargetKind::Postgres))
    }

    pub(super) fn target(&self, kind: TargetKind) -> Result<SurveyTarget, RestError> {
        let found = self.targets.iter().find(|(known, _)| *known == kind);
        found.map(|(_, survey)| *survey).ok_or_else(|| missing("target", kind))
    }
}

fn missing(side: &str, kind: TargetKind) -> RestError {
    let feature = match kind {
        TargetKind::Postgres => "postgres",
        TargetKind::Sql => "sql",
        TargetKind::Iceberg => "iceberg",
    };
    RestError::bad_request(format!("{side}: the node does not support it; use a build with the feature `{feature}`"))
}
