//! `levada cluster recover`: makes a stopped node the only voter of its cluster, after showing what may be lost.

use super::{
    CliError,
    output::{Format, Output, say, units::timestamp},
    remote::block_on,
};
use crate::{
    config::Settings,
    node::{Origin, own_tls, tiered_storage, worker_state},
};
use levada_broker::{
    checkpoint::{Repository, Summary},
    cluster::{Recovery, RecoveryError, RecoveryReport, Risk, WorkerState},
    config::TieredStorage,
};
use levada_env::Env;
use std::{
    fmt::Write as _,
    io::{self, IsTerminal, Write as _},
    path::PathBuf,
};

/// Maximum number of partitions that are listed individually.
pub(super) const LISTED: usize = 50;

const STORE_WARNING: &str = "\nWARNING: the recovered node takes over the objects of tiered topics, and may delete them. If the cluster still \
    runs, as in a rehearsal, recover with a copy of its prefix.\n";

pub(super) fn run(settings: &Settings, log_dir: PathBuf, is_confirmed: bool, format: Format) -> Result<(), CliError> {
    let env = Env::real();
    let tls = own_tls(&env, settings).map_err(|error| CliError::config(error.to_string()))?;
    let storage = tiered_storage(settings).map_err(|error| CliError::config(error.to_string()))?;
    let failed = |error: RecoveryError| CliError::runtime(error.to_string());
    block_on(async {
        let mut recovery = Recovery::prepare(env, log_dir, tls).await.map_err(failed)?;
        let warning = if storage.is_some() { STORE_WARNING } else { "" };
        let confirmed = async {
            recovery.read_manifests(storage.clone()).await.map_err(failed)?;
            let report = recovery.report();
            let worker = worker_state(&recovery, settings, Origin::Recovery(&report)).await.map_err(failed)?;
            let names = report.at_risk.iter().map(|at| format!("{}-{}", at.topic, at.partition)).collect();
            let mut text = render(&report) + &consequences(&worker) + warning;
            if let Some(last) = Box::pin(last_checkpoint(storage, &report.cluster_id)).await {
                let (number, time) = (last.number, timestamp(last.time_ms));
                let _ = writeln!(
                    text,
                    "\nThe store has checkpoint {number} of {time}. If these files are older, `levada restore` loses less."
                );
            }
            Output { data: serde_json::json!(report), names, text }.print(format)?;
            recovery.include(worker);
            if is_confirmed { Ok(report) } else { confirm().map(|()| report) }
        };
        let confirmed = Box::pin(confirmed).await;
        let report = finish(recovery, confirmed).await?;
        say(&format!(
            "node {} is now the only node of its cluster. Start it, then add nodes with empty data directories and --join",
            report.node_id
        ));
        Ok(())
    })
}

async fn last_checkpoint(storage: Option<TieredStorage>, cluster_id: &str) -> Option<Summary> {
    let storage = storage.filter(|storage| storage.checkpoints.is_some())?;
    Repository::find(Env::real(), storage, Some(cluster_id)).await.ok()?.list().await.ok()?.pop()
}

/// Commits the recovery if its preparation has succeeded, and otherwise cancels it.
pub(super) async fn finish<T>(recovery: Recovery, prepared: Result<T, CliError>) -> Result<T, CliError> {
    if prepared.is_err() {
        recovery.cancel().await;
        return prepared;
    }
    for open in recovery.commit().await.map_err(|error| CliError::runtime(error.to_string()))? {
        say(&format!(
            "WARNING: the outcome of the transaction at offset {} of {}-{} is lost, so it was aborted. If it had committed, read \
             its records with isolation.level=read_uncommitted, and write them again",
            open.first_offset, open.topic, open.partition
        ));
    }
    prepared
}

/// What a recovery or a takeover suspends and skips.
pub(super) fn consequences(worker: &WorkerState) -> String {
    let mut text =
        "\nUntil you run `levada backup resume`, retention is suspended. Run `levada why` first.\n".to_owned();
    let mut list = |title: &str, names: Vec<&String>| {
        if !names.is_empty() {
            let shown: Vec<&str> = names.iter().take(LISTED).map(|name| name.as_str()).collect();
            let _ = writeln!(text, "{title}: {}{}", shown.join(", "), if names.len() > LISTED { ", ..." } else { "" });
        }
    };
    list("Connectors that are stopped until then", worker.suspension.connectors.keys().collect());
    list(
        "WARNING: later changes of these connectors are lost, perhaps masks",
        worker.suspension.lost_changes.keys().collect(),
    );
    list(
        "Stopped connectors in other config topics; resume those of separate workers with `levada connectors resume`",
        worker.foreign_connectors.iter().collect(),
    );
    list(
        "Topics that may be ahead of the source offsets, so that a source would repeat records",
        worker.suspension.topics_ahead.iter().collect(),
    );
    list(
        "Topics that continue at higher offsets, so that no sink skips a new record",
        worker.sink_topics.iter().collect(),
    );
    text
}

fn confirm() -> Result<(), CliError> {
    if !io::stdin().is_terminal() {
        return Err(CliError::config("nothing was changed; pass --yes to recover this node"));
    }
    eprint!("Recover this node? This cannot be undone. [y/N] ");
    let _ = io::stderr().flush();
    let mut reply = String::new();
    io::stdin().read_line(&mut reply).map_err(|cause| CliError::runtime(format!("standard input: {cause}")))?;
    match reply.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(CliError::runtime("nothing was changed")),
    }
}

fn render(report: &RecoveryReport) -> String {
    let RecoveryReport {
        cluster_id,
        node_id,
        removed_nodes,
        unverified_addresses,
        partitions,
        at_risk,
        unknown_topics,
    } = report;
    // Writing to a String cannot fail.
    let mut text = format!(
        "Node {node_id} becomes the only node of cluster {cluster_id}, and leads all {partitions} partition(s).\n"
    );
    for (id, address) in removed_nodes {
        let _ = writeln!(text, "Node {id} at {address} is removed, and can never rejoin with its data.");
    }
    text.push_str(
        "\nMay be lost:\n  everything that the cluster accepted after this node lost contact with it, or after this backup was taken:\n    \
         records, consumer and connector offsets, topics, connectors, schemas, users and ACLs\n",
    );
    for at in at_risk.iter().take(LISTED) {
        let loss = match (at.uploaded_end_offset, at.risk) {
            (Some(end), _) => format!("records from offset {end} on, which were not uploaded"),
            (None, Risk::NoReplica) => "all records; this node has no replica".to_owned(),
            (None, Risk::Damaged) => "the records that are missing or damaged in this replica".to_owned(),
            (None, Risk::OutOfSync) => {
                format!("records from offset {} on; this replica was not in sync", at.log_end_offset)
            }
        };
        let _ = writeln!(text, "  {}-{}: {loss}", at.topic, at.partition);
    }
    if at_risk.len() > LISTED {
        let _ = writeln!(text, "  records of {} more partition(s); -o json lists all", at_risk.len() - LISTED);
    }
    for topic in unknown_topics {
        let _ = writeln!(text, "  topic {topic}: this node's metadata lacks it, so its directories will be set aside");
    }
    if at_risk.is_empty() {
        text.push_str("\nEvery partition has a replica here that was in sync, as far as this node knows.\n");
    }
    for address in unverified_addresses {
        let _ = writeln!(
            text,
            "\nWARNING: {address} accepts connections but cannot be asked; check the TLS configuration and the join secret. \
             If the cluster still runs there, do not recover."
        );
    }
    text
}
