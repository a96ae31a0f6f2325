//! Carries out the plan of a removal. It can be repeated after an interruption at any step.
//!
//! The order keeps what a repetition needs. The connectors stay until the slot is dropped, because only they have the credentials for
//! that. The source's offsets name its topics, so they outlast those. The source defines the pipeline, so it goes last.

use super::{
    facts::Facts,
    plan::{Item, Plan},
};
use crate::{
    RestState,
    admin::AdminError,
    error::RestError,
    pipelines::{api::Api, members::Members},
    v1::ObjectKind,
};
use axum::http::StatusCode;
use levada_connect::{control::DeletedConnectors, store::TargetState};
use levada_connector_api::Remedy;
use levada_env::{
    Instant,
    time::{self, Duration},
};

type Result<T, E = RestError> = std::result::Result<T, E>;

const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
const LEAVE_INTERVAL: Duration = Duration::from_millis(250);

/// What the caller of a removal has agreed to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::pipelines) enum Terms {
    /// Unread records prevent it.
    KeepUnread,
    /// They do not.
    DiscardUnread,
    /// Those of `DELETE /v1/mirrors/{mirror}`, which shows no plan and does not ask about unread records.
    MirrorRoute,
}

/// Changes nothing.
pub(in crate::pipelines) async fn plan(rest: &RestState, members: &Members) -> Result<Plan> {
    require_source_plugin(rest, members)?;

    let facts = Facts::read(rest, members).await.map_err(|cause| {
        RestError::new(
            cause.status(),
            format!("the users of the topics of {members} are not known: {}", cause.message()),
        )
    })?;
    Ok(Plan::new(members, &facts))
}

/// A removal without the source's plugin would leave its slot behind.
fn require_source_plugin(rest: &RestState, members: &Members) -> Result<()> {
    let Some(source) = &members.source else { return Ok(()) };
    if !rest.lacks_cdc_plugin(&source.name) {
        return Ok(());
    }

    let text = format!(
        "a worker lacks the plugin of connector {}, so it cannot find what that keeps in its database, such as a \
         replication slot. Nothing was removed. Install the plugin on every node and worker, and try again",
        source.name
    );
    Err(RestError::new(StatusCode::CONFLICT, text))
}

/// Returns the plan as it was carried out.
pub(in crate::pipelines) async fn remove(rest: &RestState, api: &Api, members: &Members, terms: Terms) -> Result<Plan> {
    let mut plan = stop(rest, api, members, terms).await?;
    release(rest, members, &mut plan).await?;

    // Only the creation of a mirror checks for old rows. Any other source that copies tables must reload them.
    if members.mirror.is_none() && rest.herder.view().is_mirror(&members.source_name()) {
        DeletedConnectors(&rest.herder).note_tables(&members.source_name()).await?;
    }

    for topic in plan.names(ObjectKind::Topic) {
        match rest.admin.topics.delete(&topic).await {
            Ok(()) | Err(AdminError::NotFound(_)) => {}
            Err(cause) => {
                let item = Item::new(ObjectKind::Topic, &topic, format!("topic {topic} was not deleted: {cause}"));
                plan.keep_after_all(item.with_command("Run", "topics delete"));
            }
        }
    }

    let is_slot_dropped = plan.droppable.iter().any(|object| Item::from(object).kind == ObjectKind::Slot);
    for connector in plan.names(ObjectKind::Connector).iter().rev() {
        if plan.names(ObjectKind::Offsets).contains(connector) {
            remove_offsets(rest, api, members, connector, &mut plan).await;
        }

        // A report of lost records would pass to the next sink with this name.
        api.acknowledge_lost_records(connector).await?;
        api.delete(connector, is_slot_dropped).await.map_err(|cause| {
            RestError::new(
                cause.status(),
                format!("connector {connector} was not deleted: {}; repeat the removal", cause.message()),
            )
        })?;
    }
    Ok(plan)
}

/// Stops the connectors that will be removed, and returns the plan for what they have written until then. If that plan is rejected,
/// they run as before.
async fn stop(rest: &RestState, api: &Api, members: &Members, terms: Terms) -> Result<Plan> {
    let accepted = async || {
        if terms == Terms::MirrorRoute {
            require_source_plugin(rest, members)?;
            return Ok(Plan::new(members, &Facts::read_for_mirror_route(rest, members).await));
        }

        let plan = plan(rest, members).await?;
        match plan.confirmation().filter(|_| terms == Terms::KeepUnread) {
            None => Ok(plan),
            Some(unread) => {
                let remedy = members.command(
                    "To discard them, set discard_unread=true, or run",
                    "remove",
                    &["--discard-unread"],
                );
                let text =
                    format!("{} Nothing was removed. Let the sinks catch up, and try again. {remedy}", unread.message);
                Err(RestError::new(StatusCode::CONFLICT, text))
            }
        }
    };

    let mut stopped = Vec::new();
    for connector in accepted().await?.names(ObjectKind::Connector) {
        let before = rest.herder.view().target_state(&connector);
        api.set_state(&connector, "stop").await?;
        stopped.push((connector, before));
    }

    let plan = accepted().await;
    let removed = plan.as_ref().map(|plan| plan.names(ObjectKind::Connector)).unwrap_or_default();
    for (connector, before) in stopped.iter().filter(|(connector, _)| !removed.contains(connector)) {
        match before {
            Some(TargetState::Started) => api.set_state(connector, "resume").await?,
            Some(TargetState::Paused) => api.set_state(connector, "pause").await?,
            Some(TargetState::Stopped) | None => {}
        }
    }
    plan
}

/// Drops what the source keeps on its server.
async fn release(rest: &RestState, members: &Members, plan: &mut Plan) -> Result<()> {
    let Some(source) = members.source.as_ref().filter(|_| !plan.droppable.is_empty()) else { return Ok(()) };
    let Some(slot) = rest.databases().slot(&source.config) else { return Ok(()) };

    let objects = plan.droppable.clone();
    let released = rest.herder.inspect(&source.config, move |config| slot.release(config, &objects)).await;
    let remaining = released.map_err(|cause| {
        // Only a mirror can still be removed once its source is deleted.
        let connectors = plan.names(ObjectKind::Connector);
        let connectors: Vec<_> = connectors.iter().map(String::as_str).collect();
        let remedy = match members.mirror {
            Some(_) => Remedy::levada("first run", "connectors delete", &[&source.name], &[]),
            None => Remedy::levada("run", "connectors delete", &connectors, &[]),
        };
        let text = format!(
            "the replication slot was not dropped: {cause}. The connectors are stopped; run the command again, unless another \
             pipeline uses the slot. In that case, or if the database is gone for good, {remedy}"
        );
        RestError::new(StatusCode::CONFLICT, text)
    })?;

    for object in &remaining {
        plan.keep_after_all(object.into());
    }
    Ok(())
}

/// A failure does not end the removal, because the target may be gone.
async fn remove_offsets(rest: &RestState, api: &Api, members: &Members, connector: &str, plan: &mut Plan) {
    // The reset then only removes the offsets that a sink keeps in its target. A file sink that is told of removed commits would take
    // them for a rewind, and let its successor replace its files.
    if let Some(sink) = members.wiring_of(connector).filter(|wiring| !wiring.is_source && wiring.cluster.is_none()) {
        let group = sink.group();
        if let Err(cause) = delete_group(rest, &group).await {
            let item = Item::new(ObjectKind::Group, &group, format!("consumer group {group} was not deleted: {cause}"));
            plan.keep_after_all(item.with_command("Once it has no members, run", "groups delete"));
            plan.keep_after_all(Item::new(
                ObjectKind::Offsets,
                connector,
                format!("the offsets of {connector} stay with its group"),
            ));
            return;
        }
    }

    if let Err(cause) = api.reset_offsets(connector).await {
        plan.keep_after_all(Item::new(ObjectKind::Offsets, connector, cause.message().to_owned()));
    }
}

/// Waits a moment for the members of a stopped sink to leave.
async fn delete_group(rest: &RestState, group: &str) -> Result<(), AdminError> {
    let deadline = Instant::now() + LEAVE_TIMEOUT;
    loop {
        match rest.admin.groups.delete(group).await {
            Err(AdminError::Conflict(_)) if Instant::now() < deadline => time::sleep(LEAVE_INTERVAL).await,
            Err(AdminError::NotFound(_)) => return Ok(()),
            outcome => return outcome,
        }
    }
}
