//! Fences the nodes of earlier [generations](super::generation), and stops this node when its own generation is superseded.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use levada_env::Env;
use levada_env::time::{Duration, sleep};
use tokio::sync::watch;

use super::calls::NodeRequest;
use super::generation::FormerNodes;
use super::identity::on_disk;
use super::lifecycle::Lifecycle;
use super::local_node::LocalNode;
use levada_broker_log::RAFT_DIR;

/// An empty file in the Raft directory, which marks this node's generation as superseded.
const MARKER: &str = "superseded";

/// Time between two rounds of calls to the nodes of the previous generation, and the timeout of each call.
const FENCE_INTERVAL: Duration = Duration::from_secs(2);

/// How long after a recovery the former nodes are sent Fence requests. Their addresses are eventually reassigned to
/// other machines.
const FENCE_PERIOD_MS: i64 = 7 * 24 * 60 * 60 * 1000;

fn marker(log_dir: &Path) -> PathBuf {
    log_dir.join(RAFT_DIR).join(MARKER)
}

/// A message for the operator if the node in `log_dir` is fenced.
pub fn fence_of(env: &Env, log_dir: &Path) -> Option<String> {
    env.disk.exists(&marker(log_dir)).then(|| advice(log_dir))
}

/// Records that the node in `log_dir` is fenced, and returns a message for the operator.
pub async fn record_fence(env: &Env, log_dir: &Path) -> String {
    let raft_dir = log_dir.join(RAFT_DIR);
    let written = on_disk(env, &raft_dir, |disk, dir| {
        // A single node has no such directory.
        disk.create_dir_all(dir)?;
        disk.write_file_atomic(&dir.join(MARKER), &[])
    });
    if let Err(error) = written.await {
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
        "this node is fenced: `levada cluster recover` or a takeover has started a new generation of its cluster without it. Move the data directory \
         aside, and start with --join HOST:PORT of a node of the recovered cluster. If the recovery was a mistake, stop the recovered \
         nodes and remove {}. With checkpoints, run `levada cluster recover` on this node instead",
        marker(log_dir).display()
    )
}

/// Stops this node once it is superseded, and until then fences the `former` nodes. Runs until `stop` is true.
pub(super) async fn run(
    node: Arc<LocalNode>,
    lifecycle: Arc<Lifecycle>,
    former: Option<FormerNodes>,
    mut stop: watch::Receiver<bool>,
) {
    let fence_former = async {
        while let Some(former) = &former
            && node.env.clock.wall_ms().saturating_sub(former.recovered_at_ms) < FENCE_PERIOD_MS
        {
            let current = node.links.addresses();
            for address in former.addresses.iter().filter(|address| current.values().all(|used| used != *address)) {
                // Errors are expected, because the node is usually down.
                let _ = node.links.ask(address, NodeRequest::Fence, FENCE_INTERVAL).await;
            }
            sleep(FENCE_INTERVAL).await;
        }
        std::future::pending::<()>().await;
    };
    tokio::select! {
        _ = stop.wait_for(|stop| *stop) => return,
        () = fence_former => return,
        () = node.links.superseded() => {}
    }
    let advice = record_fence(&node.env, &node.config.log_dir).await;
    lifecycle.request_shutdown(advice);
}
