//! Lets a command take a mirror's name in place of a connector's.

use super::rest::Rest;
use crate::cli::CliError;
use levada_pipelines::MirrorName;

/// The mirror that `name` means, which names its two connectors. A connector with that very name takes precedence.
pub(in crate::cli) async fn connectors_of(rest: &Rest, name: &str) -> Result<Option<MirrorName>, CliError> {
    let Ok(mirror) = MirrorName::new(name) else { return Ok(None) };
    let is_mirror =
        rest.find(&["connectors", name]).await?.is_none() && rest.find(&["v1", "mirrors", name]).await?.is_some();
    Ok(is_mirror.then_some(mirror))
}
