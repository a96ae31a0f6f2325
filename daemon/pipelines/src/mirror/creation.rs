//! Creates the connectors of a mirror. This can be repeated after an interruption at any step.

use super::{checks, definition::Definition};
use crate::{
    context::Context,
    control::Command,
    error::{PipelineError, Result},
    mirror_name::MirrorName,
};

/// Creates a mirror that has passed the checks. After a failure, neither connector exists.
pub(super) async fn create(cx: &Context, definition: &Definition) -> Result<()> {
    if let Some(target) = cx.databases().target(&definition.sink)?.cutover() {
        let sink = definition.name.sink();
        if cx.herder.inspect(&definition.sink, move |config| target.retirement(config, &sink)).await?.is_some() {
            return Err(PipelineError::invalid(
                "target: a mirror of this name was cut over to it, so its rows are an application's; use another database",
            ));
        }
    }
    let Err(error) = start(cx, definition).await else { return Ok(()) };
    // The source starts last, so there is no slot or publication to drop.
    let name = &definition.name;
    let outcome = match delete(cx, name).await {
        Ok(()) => "nothing was created".to_owned(),
        Err(cause) => format!("{}; {}", cause.message(), name.removal("run")),
    };
    Err(error.reworded(format!("{}; {outcome}", error.message().trim_end_matches(';'))))
}

/// The connectors are created as stopped, so that nothing of an earlier mirror with this name is left when they start.
async fn start(cx: &Context, definition: &Definition) -> Result<()> {
    let name = &definition.name;
    let sink = definition.identified_sink(&cx.cluster_id);
    let connectors = [(name.sink(), &sink), (name.source(), &definition.source)];
    delete(cx, name).await?;
    for (connector, config) in &connectors {
        cx.control.apply(connector, Command::CreateStopped(config)).await?;
        cx.control.reset_offsets(connector).await?;
    }
    for topic in checks::topics(cx, name).await?.0 {
        cx.log.delete_topic(&topic).await?;
    }
    cx.control.apply(&name.sink(), Command::AcknowledgeLostRecords).await?;
    for (connector, _) in &connectors {
        cx.control.apply(connector, Command::Resume).await?;
    }
    Ok(())
}

/// Deletes the connectors that exist. A sink without a source is recognized as a leftover, so the source goes first.
async fn delete(cx: &Context, name: &MirrorName) -> Result<()> {
    cx.control.delete(&name.source(), true).await?;
    cx.control.delete(&name.sink(), true).await
}
