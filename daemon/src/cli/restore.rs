//! `levada restore`: fills an empty data directory from a checkpoint, as a rehearsal or as a takeover.

use super::{
    CliError,
    args::{Inputs, RestoreArgs},
    backup::checkpoints,
    cluster_recover::{LISTED, consequences, finish},
    config,
    output::{Output, units::timestamp},
    remote::block_on,
};
use crate::node::{NodeError, Origin, restore_target, tiered_storage, worker_state};
use levada_broker::{
    checkpoint::Repository,
    cluster::{Recovery, RestoreOptions, RestoreReport},
};
use levada_env::Env;
use std::fmt::{Display, Write as _};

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
    let (env, settings) = (Env::real(), config::settings(&inputs)?);
    let storage = tiered_storage(&settings).map_err(unusable)?.filter(|storage| storage.checkpoints.is_some());
    let storage =
        storage.ok_or_else(|| CliError::config("checkpoints are encrypted: name their key with --key-file"))?;
    let output = block_on(Box::pin(async {
        let repository =
            Repository::find(env.clone(), storage, arguments.cluster_id.as_deref()).await.map_err(failed)?;
        if arguments.list {
            return Ok(checkpoints(&repository.list().await.map_err(failed)?));
        }
        let (log_dir, node_id) = restore_target(&settings).map_err(unusable)?;
        let options = RestoreOptions { checkpoint: arguments.checkpoint, node_id, takeover: arguments.takeover };
        let (mut recovery, report) = Recovery::restore(env, log_dir, repository, options).await.map_err(failed)?;
        let prepared = worker_state(&recovery, &settings, Origin::Checkpoint).await.map_err(failed).map(|worker| {
            let text = if arguments.takeover { consequences(&worker) } else { REHEARSAL.to_owned() };
            recovery.include(worker);
            text
        });
        let text = render(&report) + &finish(recovery, prepared).await?;
        Ok(Output { data: serde_json::json!(report), names: vec![report.checkpoint.number.to_string()], text })
    }))?;
    output.print(arguments.output)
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
