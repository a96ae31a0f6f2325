//! Creates the connectors of a mirror. This can be repeated after an interruption at any step.

use super::{checks, definition::Definition};
use crate::{
    RestState,
    error::RestError,
    pipelines::{api::Api, mirror_name::MirrorName},
};
use axum::http::Method;
use serde_json::json;

type Result<T, E = RestError> = std::result::Result<T, E>;

/// Creates a mirror that has passed the checks. After a failure, neither connector exists.
pub(super) async fn create(rest: &RestState, api: &Api, definition: &Definition) -> Result<()> {
    if let Some(target) = rest.databases().target(&definition.sink)?.cutover() {
        let sink = definition.name.sink();
        if rest.herder.inspect(&definition.sink, move |config| target.retirement(config, &sink)).await?.is_some() {
            return Err(RestError::bad_request(
                "target: a mirror of this name was cut over to it, so its rows are an application's; use another database",
            ));
        }
    }
    let Err(error) = start(rest, api, definition).await else { return Ok(()) };
    // The source starts last, so there is no slot or publication to drop.
    let name = &definition.name;
    let outcome = match delete(api, name).await {
        Ok(()) => "nothing was created".to_owned(),
        Err(cause) => format!("{}; {}", cause.message(), name.removal("run")),
    };
    Err(RestError::new(error.status(), format!("{}; {outcome}", error.message().trim_end_matches(';'))))
}

/// The connectors are created as stopped, so that nothing of an earlier mirror with this name is left when they start.
async fn start(rest: &RestState, api: &Api, definition: &Definition) -> Result<()> {
    let name = &definition.name;
    // A name is unique only within its cluster. Offsets in the target that have this id belong to a mirror that has ended.
    let mut sink = definition.sink.clone();
    sink.insert("mirror.id".to_owned(), format!("{name}@{}", rest.cluster_id));
    let connectors = [(name.sink(), &sink), (name.source(), &definition.source)];
    delete(api, name).await?;
    for (connector, config) in &connectors {
        let body = json!({ "name": connector, "config": config, "initial_state": "STOPPED" });
        api.change(Method::POST, "/connectors", Some(&body)).await?;
        api.reset_offsets(connector).await?;
    }
    for topic in checks::topics(rest, name).await?.0 {
        rest.admin.topics.delete(&topic).await?;
    }
    api.acknowledge_lost_records(&name.sink()).await?;
    for (connector, _) in &connectors {
        api.set_state(connector, "resume").await?;
    }
    Ok(())
}

/// Deletes the connectors that exist. A sink without a source is recognized as a leftover, so the source goes first.
async fn delete(api: &Api, name: &MirrorName) -> Result<()> {
    api.delete(&name.source(), true).await?;
    api.delete(&name.sink(), true).await
}
