//! The operations on pipelines of any kind.

use crate::{
    checks::reject_errors,
    context::{Context, uninterrupted},
    edit::{self, Edit},
    error::{Pending, PipelineError, Result},
    members::Members,
    pause,
    removal::{self, Terms},
    revision::{self, Versioned},
    status,
    v1::{Pipeline, PipelineEdit, PipelineEditPlan, PipelineRemoval, PipelineSettings, PipelineStateChange},
};
use levada_bus::BoxFuture;
use levada_connect::herder::Precondition;
use levada_connector_api::Remedy;
use std::collections::BTreeSet;

/// The pipeline of a change, which must not miss a connector that was just created.
async fn current(cx: &Context, name: &str) -> Result<Members> {
    cx.monitor.profiles.update().await;
    Members::find(cx, name)
}

/// The status of all pipelines.
pub fn list(cx: &Context) -> BoxFuture<'_, Vec<Pipeline>> {
    Box::pin(async move {
        // The healths report a cluster that is unavailable.
        let topics = cx.log.topics().await.unwrap_or_default();

        let mut pipelines = Vec::new();
        for members in Members::all(cx) {
            pipelines.push(Box::pin(status::of_pipeline(cx, &members, &topics)).await);
        }
        pipelines
    })
}

/// The status of one pipeline, with what a pause of its connectors means.
pub fn get<'a>(cx: &'a Context, name: &'a str) -> Pending<'a, Versioned<Pipeline>> {
    Box::pin(async move {
        let members = Members::find(cx, name)?;
        let topics = cx.log.topics().await.unwrap_or_default();
        let pipeline = with_notes(cx, &members, &topics).await;
        Ok(revision::versioned(&members, pipeline))
    })
}

/// `existing` has the names of all topics.
pub(crate) async fn with_notes(cx: &Context, members: &Members, existing: &BTreeSet<String>) -> Pipeline {
    let mut pipeline = Box::pin(status::of_pipeline(cx, members, existing)).await;

    let mut paused = members.sink_names();
    paused.retain(|sink| pause::is_paused(cx, sink));
    pipeline.notes = pause::consequences(cx, members, &paused).await.1;
    pipeline
}

/// Pauses the sinks. The source keeps running, so that its database need not retain a log.
pub fn pause(cx: Context, name: String) -> Pending<'static, PipelineStateChange> {
    uninterrupted(Box::pin(async move {
        let members = current(&cx, &name).await?;
        let connectors: Vec<_> = members.sinks.iter().map(|sink| sink.name.clone()).collect();
        if connectors.is_empty() {
            let remedy = Remedy::levada("To pause its source, run", "connectors pause", &[&members.source_name()], &[]);
            return Err(PipelineError::invalid(format!("{members} has no sink to pause. {remedy}")));
        }

        pause::pause(&cx, &connectors).await?;
        let (history_until_ms, notes) = pause::consequences(&cx, &members, &connectors).await;
        Ok(PipelineStateChange { name: members.name, connectors, history_until_ms, notes })
    }))
}

/// Resumes all its connectors, and restarts those that have failed.
pub fn resume(cx: Context, name: String) -> Pending<'static, PipelineStateChange> {
    uninterrupted(Box::pin(async move {
        let members = current(&cx, &name).await?;
        pause::resume(&cx, &members).await?;

        let connectors = members.connector_names();
        Ok(PipelineStateChange { name: members.name, connectors, ..Default::default() })
    }))
}

/// What an edit can change. It asks the source's database.
pub fn settings<'a>(cx: &'a Context, name: &'a str) -> Pending<'a, Versioned<PipelineSettings>> {
    Box::pin(async move {
        let members = Members::find(cx, name)?;
        let source = &members.existing_source()?.config;
        let with_password = members.connectors().filter(|member| edit::password_key(cx, member).is_some());
        let mut settings = PipelineSettings {
            name: members.name.clone(),
            has_tables: cx.databases().source(source).is_ok(),
            passwords: with_password.map(|member| member.name.clone()).collect(),
            ..PipelineSettings::default()
        };

        // An expired password must remain editable.
        if settings.has_tables {
            match Box::pin(edit::table_choices(cx, source)).await {
                Ok(tables) => settings.tables = tables,
                Err(cause) => settings.tables_error = Some(cause.message().to_owned()),
            }
        }
        Ok(revision::versioned(&members, settings))
    })
}

async fn examined(
    cx: &Context,
    name: &str,
    request: &PipelineEdit,
    expected: &Precondition,
) -> Result<(Edit, PipelineEditPlan)> {
    let members = current(cx, name).await?;
    revision::check(&members, expected)?;

    let edit = Box::pin(Edit::of_request(cx, members, request)).await?;
    let plan = Box::pin(edit.examine(cx)).await?;
    Ok((edit, plan))
}

/// Checks an edit, and applies it unless it is a dry run.
pub fn edit(
    cx: Context,
    name: String,
    request: PipelineEdit,
    expected: Precondition,
) -> Pending<'static, PipelineEditPlan> {
    if request.dry_run {
        return Box::pin(async move { Ok(examined(&cx, &name, &request, &expected).await?.1) });
    }

    uninterrupted(Box::pin(async move {
        let _changing = cx.state.changing.lock().await;
        let (edit, plan) = examined(&cx, &name, &request, &expected).await?;
        reject_errors(&plan.findings)?;
        if let Some(open) = plan.confirmations.iter().find(|needed| !request.confirm.contains(&needed.kind)) {
            let kind = serde_json::json!([open.kind]);
            return Err(PipelineError::invalid(format!(
                "{} To accept that, add \"confirm\": {kind} to the request",
                open.message
            )));
        }

        edit.apply(&cx).await?;
        Ok(plan)
    }))
}

/// What a removal would delete and keep.
pub fn plan_removal<'a>(cx: &'a Context, name: &'a str) -> Pending<'a, PipelineRemoval> {
    Box::pin(async move {
        let members = current(cx, name).await?;
        Ok(Box::pin(removal::plan(cx, &members)).await?.shown(&members))
    })
}

/// Removes a pipeline. Records that a sink has not written prevent that, unless it `discards_unread`.
pub fn remove(
    cx: Context,
    name: String,
    discards_unread: bool,
    expected: Precondition,
) -> Pending<'static, PipelineRemoval> {
    let terms = if discards_unread { Terms::DiscardUnread } else { Terms::KeepUnread };
    uninterrupted(Box::pin(async move {
        let _changing = cx.state.changing.lock().await;
        let members = current(&cx, &name).await?;
        revision::check(&members, &expected)?;

        let done = Box::pin(removal::remove(&cx, &members, terms)).await?;
        Ok(done.shown(&members))
    }))
}
