//! Pauses, resumes, stops, restarts and deletes connectors.

use super::{Names, Wanted, wait};
use crate::cli::{CliError, output::say, remote::Rest};
use reqwest::Method;

/// What to do with a connector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Pause,
    Resume,
    Stop,
    Restart { failed: bool },
    Delete,
}

/// Does it with each. What goes wrong with one does not hold up the others.
pub(super) async fn steer(rest: &Rest, step: Step, names: &Names) -> Result<(), CliError> {
    let mut failed: Option<CliError> = None;
    for name in &names.names {
        let done = match one(rest, step, name).await {
            Ok(()) if names.waiting.wait => wait(rest, name, step.wanted(), &names.waiting).await,
            done => done,
        };
        if let Err(error) = done {
            let before = failed.map(|before| before.message + "\n").unwrap_or_default();
            failed = Some(CliError { code: error.code, message: format!("{before}{name}: {}", error.message) });
        }
    }
    failed.map_or(Ok(()), Err)
}

async fn one(rest: &Rest, step: Step, name: &str) -> Result<(), CliError> {
    let path = |end: &'static str| ["connectors", name, end];
    let notice = if step == Step::Delete { deletion_notice(rest, name).await } else { None };
    match step {
        Step::Pause => rest.put(&path("pause"), None).await?,
        Step::Resume => rest.put(&path("resume"), None).await?,
        Step::Stop => rest.put(&path("stop"), None).await?,
        Step::Restart { failed } => {
            let query = [("includeTasks", "true"), ("onlyFailed", if failed { "true" } else { "false" })];
            rest.call(Method::POST, &path("restart"), &query, None).await?
        }
        Step::Delete => rest.call(Method::DELETE, &["connectors", name], &[], None).await?,
    };
    say(&format!("{name} {}", step.told()));
    if let Some(notice) = notice {
        say(&format!("{name}: {notice}"));
    }
    Ok(())
}

/// What the connector will leave behind in its external system. A failure to read its configuration does not stop the deletion.
#[cfg(feature = "postgres")]
async fn deletion_notice(rest: &Rest, name: &str) -> Option<String> {
    let config = rest.get(&["connectors", name, "config"]).await.ok()?;
    let pairs = config.as_object()?.iter().filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())));
    levada_connector_postgres::deletion_notice(&pairs.collect())
}

#[cfg(not(feature = "postgres"))]
fn deletion_notice(_rest: &Rest, _name: &str) -> std::future::Ready<Option<String>> {
    std::future::ready(None)
}

impl Step {
    fn wanted(self) -> Wanted {
        match self {
            Self::Pause => Wanted::Paused,
            Self::Stop => Wanted::Stopped,
            Self::Delete => Wanted::Gone,
            Self::Resume | Self::Restart { .. } => Wanted::Running,
        }
    }

    fn told(self) -> &'static str {
        match self {
            Self::Pause => "is being paused",
            Self::Resume => "is being resumed",
            Self::Stop => "is being stopped",
            Self::Restart { failed: true } => "restarts what has failed",
            Self::Restart { failed: false } => "restarts",
            Self::Delete => "is deleted; its offsets stay",
        }
    }
}
