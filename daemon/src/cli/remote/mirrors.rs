//! Lets a command take a mirror's or a pipeline's name in place of a connector's.

use super::{body::decode, rest::Rest};
use crate::cli::CliError;
use levada_pipelines::MirrorName;
use levada_rest::v1::Pipeline;

/// The mirror that `name` means, which names its two connectors. A connector with that very name takes precedence.
pub(in crate::cli) async fn connectors_of(rest: &Rest, name: &str) -> Result<Option<MirrorName>, CliError> {
    let Ok(mirror) = MirrorName::new(name) else { return Ok(None) };
    let is_mirror =
        rest.find(&["connectors", name]).await?.is_none() && rest.find(&["v1", "mirrors", name]).await?.is_some();
    Ok(is_mirror.then_some(mirror))
}

/// The pipeline of the connector `name`, if that is a source.
pub(in crate::cli) async fn pipeline_of_source(rest: &Rest, name: &str) -> Result<Option<Pipeline>, CliError> {
    if rest.find(&["connectors", name]).await?.is_none_or(|connector| connector["type"] != "source") {
        return Ok(None);
    }

    let Some(data) = rest.find(&["v1", "pipelines", name]).await? else { return Ok(None) };
    Ok(Some(decode(&data)?))
}
