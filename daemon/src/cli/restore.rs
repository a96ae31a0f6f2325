//! `levada restore`: fills an empty data directory from a checkpoint, as a rehearsal or as a takeover.

use super::{
    CliError,
    args::{Inputs, RestoreArgs},
    backup::checkpoints,
    cluster_recover::{LISTED, consequences, finish},
    config,
    local_node::keeping_owner,
    output::{
        Cell, Output, Table, clean, confirm, painted,
        units::{bytes, duration, timestamp},
    },
    remote::block_on,
};
use crate::config::{Settings, keys};
use crate::node::{NodeError, Origin, restore_target, tiered_storage, worker_state};
use levada_broker::{
    checkpoint::{Checkpoint, CheckpointError, Repository, StoredCluster, Summary, stored_clusters},
    cluster::{Recovery, RestoreOptions, RestoreReport},
};
use levada_env::{
    Env,
    net::TcpStream,
    time::{Duration, timeout},
};
use std::{
    fmt::{Display, Write as _},
    io::{self, IsTerminal},
};
use tokio::task::JoinSet;

/// How long the original's nodes have to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A running cluster may need this long for the upload of a checkpoint.
const UPLOAD_TIME: Duration = Duration::from_secs(60);

const REHEARSAL: &str = "\nThis is a rehearsal: the node changes no object, contacts no node of the original, and runs no connector. To \
                         replace the original, restore into an empty directory with --takeover.\n";

fn failed(error: impl Display) -> CliError {
    CliError::runtime(error.to_string())
}

fn unusable(error: NodeError) -> CliError {
    match error {
        NodeError::Config(message) => CliError::config(message),
        NodeError::Environment(message) => CliError::environment(message),
    }
}

pub(super) fn run(arguments: &RestoreArgs) -> Result<(), CliError> {
    let mut inputs = Inputs { tiered_storage: Some(arguments.store.clone()), ..arguments.inputs.clone() };
    inputs.set.extend(arguments.key_file.iter().map(|file| format!("node.checkpoint.key.file={file}")));
    let settings = config::settings(&inputs)?;
    keeping_owner(&settings, || restore(arguments, &settings))
}

fn restore(arguments: &RestoreArgs, settings: &Settings) -> Result<(), CliError> {
    let env = Env::real();
    let storage = tiered_storage(settings).map_err(unusable)?.filter(|storage| storage.checkpoints.is_some());
    let storage =
        storage.ok_or_else(|| CliError::config("checkpoints are encrypted: name their key with --key-file"))?;
    let output = block_on(Box::pin(async {
        let repository = match Repository::find(env.clone(), storage.clone(), arguments.cluster_id.as_deref()).await {
            Err(CheckpointError::Ambiguous(_)) if arguments.list => {
                return Ok(clusters(&stored_clusters(env, storage).await.map_err(failed)?));
            }
            found => found.map_err(failed)?,
        };
        if arguments.list {
            return Ok(checkpoints(&repository.list().await.map_err(failed)?));
        }

        if arguments.takeover && !arguments.yes && io::stdin().is_terminal() {
            let interval = settings.get(keys::node::CHECKPOINT_INTERVAL_MS);
            if let Some(sign) = sign_of_life(&env, repository.clone(), interval).await
                && !confirm(&format!("The original may be running: {sign}. Stop it for good, and take over?"))?
            {
                return Err(CliError::runtime("nothing was changed"));
            }
        }

        let (log_dir, node_id) = restore_target(settings).map_err(unusable)?;
        let options = RestoreOptions { checkpoint: arguments.checkpoint, node_id, takeover: arguments.takeover };
        let (mut recovery, report) = Recovery::restore(env, log_dir, repository, options).await.map_err(failed)?;
        let prepared = worker_state(&recovery, settings, Origin::Checkpoint).await.map_err(failed).map(|worker| {
            let text = if arguments.takeover { consequences(&worker) } else { REHEARSAL.to_owned() };
            recovery.include(worker);
            text
        });
        let text = render(&report) + &finish(recovery, prepared).await?;
        Ok(Output { data: serde_json::json!(report), names: vec![report.checkpoint.number.to_string()], text })
    }))?;
    output.print(arguments.output)
}

/// Why the original seems to be running. The restore itself reports a checkpoint that cannot be read.
async fn sign_of_life(env: &Env, repository: Repository, interval: Duration) -> Option<String> {
    let last = Checkpoint::open(repository, None).await.ok()?;

    let mut connections = JoinSet::new();
    for endpoint in last.image().brokers.values().filter_map(|broker| broker.endpoints.first()) {
        let address = endpoint.address();
        connections.spawn(async move {
            let listens = matches!(timeout(CONNECT_TIMEOUT, TcpStream::connect(&address)).await, Ok(Ok(_)));
            listens.then_some(address)
        });
    }
    if let Some(address) = connections.join_all().await.into_iter().flatten().min() {
        return Some(format!("its address {address} accepts connections"));
    }

    // This machine may be unable to reach the nodes.
    let age_ms = env.clock.wall_ms().saturating_sub(last.summary().time_ms).max(0) as u64;
    let is_recent = Duration::from_millis(age_ms) < interval + UPLOAD_TIME;
    is_recent.then(|| format!("its last checkpoint is only {} old", duration(age_ms)))
}

fn clusters(all: &[StoredCluster]) -> Output {
    let time = |summary: Option<&Summary>| summary.map_or_else(|| "another key".to_owned(), |it| timestamp(it.time_ms));

    let mut table = Table::new(["CLUSTER", "CHECKPOINTS", "FIRST", "LAST", "TOPICS", "SIZE"]);
    for cluster in all {
        let last = cluster.last.as_ref();
        table.row([
            clean(&cluster.cluster_id).into(),
            Cell::number(Some(cluster.checkpoints as i64)),
            time(cluster.first.as_ref()).into(),
            time(last).into(),
            Cell::number(last.map(|last| last.topics as i64)),
            last.map(|last| bytes(last.bytes as i64)).unwrap_or_default().into(),
        ]);
    }

    Output {
        data: serde_json::json!(all),
        names: all.iter().map(|cluster| cluster.cluster_id.clone()).collect(),
        text: table.render(painted()) + "\nChoose a cluster with --cluster-id.\n",
    }
}

fn render(report: &RestoreReport) -> String {
    let RestoreReport { cluster_id, node_id, checkpoint, newer_records, newer_prefixes, missing_objects } = report;
    let mut text = format!(
        "Restored checkpoint {} of {} as node {node_id} of cluster {cluster_id}, with {} topic(s).\n",
        checkpoint.number,
        timestamp(checkpoint.time_ms),
        checkpoint.topics
    );
    let records = newer_records
        .iter()
        .map(|it| format!("{}-{}: offsets {} to {}", it.topic, it.partition, it.start_offset, it.end_offset - 1));
    let newer: Vec<String> =
        records.chain(newer_prefixes.iter().map(|prefix| format!("a later topic, below {prefix}"))).collect();
    for (title, lines) in [
        ("Newer records, which stay in the store and are not restored", &newer),
        ("WARNING: the store has lost these objects of tiered topics", missing_objects),
    ] {
        // Writing to a String cannot fail.
        if !lines.is_empty() {
            let _ = writeln!(text, "\n{title}:\n  {}", lines[..lines.len().min(LISTED)].join("\n  "));
        }
        if lines.len() > LISTED {
            let _ = writeln!(text, "  and {} more; -o json lists all", lines.len() - LISTED);
        }
    }
    text + "\nStart the node with the same node.tiered.storage and node.checkpoint.key.file. Other nodes join it with empty data \
            directories and --join.\n"
}
