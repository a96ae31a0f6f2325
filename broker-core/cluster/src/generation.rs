//! Generations of a cluster: each [recovery](super::recovery) starts a new one, and fences the nodes of the earlier ones.
//!
//! Clients keep seeing the same cluster id. Between nodes, the generation is appended to it, so every release rejects calls across
//! generations. A node that learns of a descendant of its generation records that and stops. Two recoveries of the same generation
//! reject each other, and neither stops the other.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use levada_env::Env;
use levada_env::time::{Duration, sleep};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use uuid::Uuid;

use super::calls::NodeRequest;
use super::identity::on_disk;
use super::node::Cluster;
use levada_broker_log::{RAFT_DIR, encode_uuid};

/// An empty file in the directory of the consensus: this node's generation has been superseded.
const MARKER: &str = "superseded";

/// Time between two rounds of calls to the nodes of the previous generation, and the limit of each call.
const FENCE_INTERVAL: Duration = Duration::from_secs(2);

/// How long after a recovery those calls are made. The addresses are given to other machines eventually.
const FENCE_PERIOD_MS: i64 = 7 * 24 * 60 * 60 * 1000;

/// The recoveries that a cluster has gone through, as `/ID` for each. Empty for a cluster that was never recovered.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Generation(String);

impl Generation {
    /// A new descendant.
    pub(super) fn next(&self, env: &Env) -> Self {
        Self(format!("{}/{}", self.0, encode_uuid(Uuid::from_bytes(env.rng.uuid_bytes()))))
    }

    /// What the nodes of this generation call their cluster.
    pub(super) fn name(&self, cluster_id: &str) -> String {
        format!("{cluster_id}{}", self.0)
    }

    pub(super) fn is_first(&self) -> bool {
        self.0.is_empty()
    }
}

/// Whether the cluster named `later` was recovered from the one named `earlier`.
pub(super) fn supersedes(later: &str, earlier: &str) -> bool {
    later.strip_prefix(earlier).is_some_and(|rest| rest.starts_with('/'))
}

/// The nodes that a recovery has left behind. They may not know the recovered node's address, so it calls them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerNodes {
    pub(super) addresses: Vec<String>,
    pub(super) recovered_at_ms: i64,
}

fn marker(log_dir: &Path) -> PathBuf {
    log_dir.join(RAFT_DIR).join(MARKER)
}

/// What to tell the operator if the node in `log_dir` is fenced.
pub fn fence_of(env: &Env, log_dir: &Path) -> Option<String> {
    env.disk.exists(&marker(log_dir)).then(|| advice(log_dir))
}

/// Records that the node in `log_dir` is fenced, and returns what to tell the operator.
pub async fn record_fence(env: &Env, log_dir: &Path) -> String {
    if let Err(error) = on_disk(env, &marker(log_dir), |disk, path| disk.write_file_atomic(path, &[])).await {
        tracing::warn!(%error, "cannot record that this node is fenced");
    }
    advice(log_dir)
}

pub(super) async fn lift_fence(env: &Env, log_dir: &Path) -> io::Result<()> {
    on_disk(env, &marker(log_dir), |disk, path| {
        if disk.exists(path) {
            disk.remove_file(path)?;
        }
        path.parent().map_or(Ok(()), |dir| disk.sync_dir(dir))
    })
    .await
}

fn advice(log_dir: &Path) -> String {
    format!(
        "this node is fenced: `levada cluster recover` has started a new generation of its cluster without it. Move the data directory \
         aside, and start with --join HOST:PORT of a node of the recovered cluster. If the recovery was a mistake, stop the recovered \
         nodes and remove {}",
        marker(log_dir).display()
    )
}

/// Stops this node once it is superseded, and until then fences the `former` nodes. Runs until `stop` says true.
pub(super) async fn run(cluster: Arc<Cluster>, former: Option<FormerNodes>, mut stop: watch::Receiver<bool>) {
    let fence_former = async {
        while let Some(former) = &former
            && cluster.env.clock.wall_ms().saturating_sub(former.recovered_at_ms) < FENCE_PERIOD_MS
        {
            let current = cluster.links.addresses();
            for address in former.addresses.iter().filter(|address| current.values().all(|used| used != *address)) {
                // Usually nobody listens there.
                let _ = cluster.links.ask(address, NodeRequest::Fence, FENCE_INTERVAL).await;
            }
            sleep(FENCE_INTERVAL).await;
        }
        std::future::pending::<()>().await;
    };
    tokio::select! {
        _ = stop.wait_for(|stop| *stop) => return,
        () = fence_former => return,
        () = cluster.links.superseded() => {}
    }
    let advice = record_fence(&cluster.env, &cluster.config.log_dir).await;
    cluster.misplaced.send_replace(Some(advice));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_generation_supersedes_its_ancestors_only() {
        let (env, first) = (Env::real(), Generation::default());
        let (second, sibling) = (first.next(&env), first.next(&env));
        let third = second.next(&env);
        let [first, second, sibling, third] = [first, second, sibling, third].map(|each| each.name("c"));
        assert_eq!(first, "c", "as in earlier releases");
        assert!(supersedes(&second, &first) && supersedes(&third, &second) && supersedes(&third, &first));
        for (later, earlier) in [(&first, &first), (&first, &second), (&sibling, &second), (&third, &sibling)] {
            assert!(!supersedes(later, earlier), "{later} {earlier}");
        }
        assert!(!supersedes("cd", "c"));
    }
}
