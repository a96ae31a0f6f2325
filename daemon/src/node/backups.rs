//! Serves `/v1/backups` from the node's broker.

use super::suspension::{Reports, lost_changes, still_stopped};
use levada_broker::{
    Broker,
    checkpoint::CheckpointError,
    quorum::recovered::{self, Suspension},
};
use levada_client::BoxFuture;
use levada_connect::{herder::HerderHandle, store::TargetState};
use levada_env::time::{Duration, sleep};
use levada_monitor::monitor::Monitor;
use levada_rest::{Backups, RestError};
use reqwest::StatusCode;
use serde_json::{Value, json};
use std::{collections::BTreeMap, sync::Arc};

const ROLLBACK_POLL: Duration = Duration::from_secs(1);

pub(super) fn routes(broker: Broker, monitor: Arc<Monitor>) -> Arc<dyn Backups> {
    Arc::new(NodeBackups { broker, herder: monitor.herder().clone(), reports: Reports::new(monitor) })
}

/// Writes a checkpoint after each change of the connectors. A restore of an earlier one would undo a mask, or leave a
/// replication slot behind.
pub(super) async fn checkpoint_connector_changes(broker: Option<Broker>, herder: HerderHandle) {
    let Some(broker) = broker else { return };
    let Ok(checkpointer) = broker.checkpointer() else { return };
    let view = herder.view();
    let configs = || -> BTreeMap<_, _> {
        view.names().iter().filter_map(|name| view.describe(name)).map(|it| (it.name, it.config)).collect()
    };
    view.wait_ready().await;
    let mut known = configs();
    loop {
        view.wait_for_tasks(|_| configs() != known).await;
        known = configs();
        let image = broker.image();
        let is_first_node = image.brokers.keys().copied().find(|id| image.is_active(*id)) == Some(broker.node_id());
        if is_first_node && let Err(error) = Arc::clone(&checkpointer).create().await {
            tracing::warn!(%error, "a change of the connectors waits for the next scheduled checkpoint");
        }
    }
}

/// Stops the connectors once, if a rollback is found only after the start. Their targets are ahead of them.
pub(super) async fn stop_connectors_after_rollback(broker: Broker, herder: HerderHandle) {
    if broker.checkpointer().is_err() {
        return;
    }

    herder.view().wait_ready().await;
    let mut stopped = Vec::new();
    loop {
        sleep(ROLLBACK_POLL).await;
        let Some(suspension) = Suspension::of(&broker.image()).filter(|it| it.later_checkpoint.is_some()) else {
            continue;
        };

        // The start or another node has stopped them.
        if stopped.is_empty() && !suspension.connectors.is_empty() {
            return;
        }
        if stop_all(&herder, &mut stopped).await && broker.suspend_connectors(stopped.clone()).await.is_ok() {
            return;
        }
    }
}

/// Adds each connector that it stops to `stopped`, with whether it was paused. Returns whether all are stopped.
async fn stop_all(herder: &HerderHandle, stopped: &mut Vec<(String, bool)>) -> bool {
    for name in herder.view().names() {
        let Some(state) = herder.view().target_state(&name).filter(|state| *state != TargetState::Stopped) else {
            continue;
        };

        // The wait for its tasks can fail after the stop was stored.
        if let Err(error) = herder.stop(&name).await
            && herder.view().target_state(&name) != Some(TargetState::Stopped)
        {
            tracing::debug!(%error, connector = name, "cannot stop a connector after a rollback, will retry");
            return false;
        }
        stopped.push((name, state == TargetState::Paused));
    }
    true
}

struct NodeBackups {
    broker: Broker,
    herder: HerderHandle,
    reports: Arc<Reports>,
}

fn failed(error: CheckpointError) -> RestError {
    let status = if matches!(error, CheckpointError::Disabled) {
        StatusCode::BAD_REQUEST
    } else {
        StatusCode::INTERNAL_SERVER_ERROR
    };
    RestError::new(status, error.to_string())
}

impl Backups for NodeBackups {
    fn list(&self) -> BoxFuture<'_, Result<Value, RestError>> {
        Box::pin(async {
            let all = self.broker.checkpointer().map_err(failed)?.list().await.map_err(failed)?;
            Ok(json!(all))
        })
    }

    fn create(&self) -> BoxFuture<'_, Result<Value, RestError>> {
        Box::pin(async {
            let checkpointer = self.broker.checkpointer().map_err(failed)?;
            let created = Arc::clone(&checkpointer).create().await.map_err(failed)?;

            if let Some(object) = checkpointer.status().and_then(|status| status.unreadable) {
                let text = format!(
                    "checkpoint {} was written, but may not be restorable, because {} cannot be read: {}; see `levada why`",
                    created.number, object.key, object.error
                );
                return Err(RestError::new(StatusCode::INTERNAL_SERVER_ERROR, text));
            }
            Ok(json!(created))
        })
    }

    fn resume(&self) -> BoxFuture<'_, Result<Value, RestError>> {
        Box::pin(async {
            let suspension = Suspension::of(&self.broker.image()).unwrap_or_default();
            self.herder.view().wait_ready().await;
            let held = still_stopped(&suspension, self.herder.view());
            if let Some(lost) = lost_changes(&suspension, &held).next() {
                return Err(RestError::new(StatusCode::BAD_REQUEST, format!("{} {}", lost.message, lost.advice)));
            }

            self.reports.remember_repeats(&suspension, held.keys().cloned().collect()).await?;
            for (name, was_paused) in &held {
                if *was_paused {
                    self.herder.pause(name).await?;
                } else {
                    self.herder.resume(name).await?;
                }
            }
            self.broker
                .end_suspension()
                .await
                .map_err(|error| RestError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
            Ok(json!(held.into_keys().collect::<Vec<_>>()))
        })
    }

    fn is_rehearsal(&self) -> bool {
        recovered::rehearsal(&self.broker.image()).is_some()
    }
}
