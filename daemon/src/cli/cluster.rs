//! `levada cluster`: asks a running node how its cluster is, and has it drain and remove nodes.

use super::{
    CliError,
    args::{ClusterArgs, ClusterCommand, Output},
    config,
    door::Door,
};
use crate::config::Table;
use levada_broker::cluster::{ClusterStatus, JoinSecret, Links, NodeAnswer, NodeRequest};
use levada_client::Login;
use levada_env::{Env, time::Duration};
use std::{
    fmt::Write as _,
    io::{self, ErrorKind, Write},
    path::Path,
};

/// How long a node may take.
const PATIENCE: Duration = Duration::from_secs(20);

pub(super) fn run(arguments: &ClusterArgs) -> Result<(), CliError> {
    let settings = config::settings(&arguments.inputs)?;
    let log_dir = Path::new(settings.text(Table::Node, "data.dir")).join("log");
    // Who may not read the secret may still ask on the node's own machine, where its listeners are on loopback.
    let secret = JoinSecret::read(&Env::real(), &log_dir);
    let (request, done) = match &arguments.command {
        Some(ClusterCommand::Secret) => {
            let path = log_dir.display();
            return match secret {
                Ok(Some(secret)) => print(&format!("{secret}\n")),
                Ok(None) => Err(CliError::runtime(format!(
                    "{path} has no join secret: start the node once, or name its data directory: levada cluster --data-dir DIR secret"
                ))),
                Err(cause) => Err(CliError::environment(format!("the join secret in {path} can't be read: {cause}"))),
            };
        }
        None => (NodeRequest::Status, String::new()),
        Some(ClusterCommand::Drain(drain)) => {
            let done = if drain.undo {
                format!("node {} takes partitions again", drain.id)
            } else {
                format!(
                    "the partitions of node {} move to the others; `levada cluster` shows how far they are",
                    drain.id
                )
            };
            (NodeRequest::Drain { broker_id: drain.id, drain: !drain.undo }, done)
        }
        Some(ClusterCommand::Remove(remove)) => {
            (NodeRequest::Remove { broker_id: remove.id }, format!("node {} is removed", remove.id))
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|cause| CliError::environment(format!("the runtime could not be started: {cause}")))?;
    let given = settings.get(Table::Node, "join.secret").map(str::to_owned);
    let secret = given.or_else(|| secret.ok().flatten());
    let login = secret.map(|secret| Login::scram_sha_256(levada_broker::security::NODE_USER, secret));
    let Door { address, tls } = Door::find(&settings, arguments.node.as_deref(), arguments.trust.as_deref())?;
    let asked = async {
        let links = Links::new("levada-cluster", login);
        links.set_tls(tls);
        links.ask(&address, request, PATIENCE).await
    };
    match runtime.block_on(asked) {
        Ok(NodeAnswer::Status(status)) => print(&render(&status, arguments.output)),
        Ok(NodeAnswer::Done) => {
            eprintln!("levada: {done}");
            Ok(())
        }
        Ok(NodeAnswer::Refused { reason, .. }) => Err(CliError::runtime(reason)),
        Ok(_) => Err(CliError::runtime(format!("the node at {address} answered with something else"))),
        Err(error) => Err(CliError::runtime(format!("{error}. Is it running? --node names another one"))),
    }
}

fn render(status: &ClusterStatus, output: Output) -> String {
    if output == Output::Json {
        return serde_json::to_string_pretty(status).map(|text| text + "\n").unwrap_or_default();
    }
    let mut rows = vec![["NODE", "ADDRESS", "STATE", "METADATA", "LEADS", "REPLICAS", "IN SYNC"].map(str::to_owned)];
    rows.extend(status.nodes.iter().map(|node| {
        let state = if node.draining { format!("{}, draining", node.state) } else { node.state.clone() };
        let role = match node.metadata_lag {
            Some(lag @ 1..) if node.state != "away" => format!("{}, {lag} behind", node.role),
            _ => node.role.clone(),
        };
        let (leads, replicas, in_sync) = (node.leads.to_string(), node.replicas.to_string(), node.in_sync.to_string());
        [node.id.to_string(), node.address.clone(), state, role, leads, replicas, in_sync]
    }));
    // Writing to a String can't fail.
    let mut text = String::new();
    let _ =
        writeln!(text, "Cluster {}, {} partition(s), {} moving\n", status.cluster_id, status.partitions, status.moving);
    table(&mut text, &rows);
    if !status.lacking.is_empty() {
        let _ = writeln!(text, "\n{} partition(s) lack something:\n", status.lacking_in_all);
        let list = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
        let mut rows =
            vec![["PARTITION", "LACK", "LEADER", "REPLICAS", "IN SYNC", "RECORDS BEHIND"].map(str::to_owned)];
        rows.extend(status.lacking.iter().map(|partition| {
            let name = format!("{}-{}", partition.topic, partition.partition);
            let leader = partition.leader.map_or_else(|| "none".to_owned(), |leader| leader.to_string());
            let lag: Vec<_> = partition.lag.iter().map(|(node, records)| format!("node {node}: {records}")).collect();
            [name, partition.lack.clone(), leader, list(&partition.replicas), list(&partition.in_sync), lag.join(", ")]
        }));
        table(&mut text, &rows);
    }
    for advice in &status.advice {
        let _ = write!(text, "\n{advice}\n");
    }
    text
}

fn table<const N: usize>(text: &mut String, rows: &[[String; N]]) {
    let width = |column: usize| rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count()).max();
    let widths: Vec<usize> = (0..N).map(|column| width(column).unwrap_or_default()).collect();
    for row in rows {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}"));
        let _ = writeln!(text, "{}", cells.collect::<Vec<_>>().join("  ").trim_end());
    }
}

fn print(text: &str) -> Result<(), CliError> {
    // A closed pipe is how `| head` ends.
    match io::stdout().write_all(text.as_bytes()) {
        Err(cause) if cause.kind() != ErrorKind::BrokenPipe => Err(CliError::runtime(format!("stdout: {cause}"))),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_a_line_for_each_node_and_names_what_is_missing() {
        let json = r#"{"cluster_id": "c", "controller": 1, "partitions": 2, "moving": 0, "lacking_in_all": 1, "advice": ["Add a third node."],
            "nodes": [{"id": 1, "address": "a:9092", "rack": null, "state": "running", "draining": false, "role": "controller", "leads": 1,
                       "replicas": 2, "in_sync": 2, "metadata_lag": 0}],
            "lacking": [{"topic": "t", "partition": 0, "leader": null, "replicas": [1, 2], "in_sync": [2], "lack": "no leader"}]}"#;
        let status: ClusterStatus = serde_json::from_str(json).unwrap();
        let text = render(&status, Output::Table);
        assert!(text.contains("1     a:9092   running  controller  1      2         2"), "{text}");
        assert!(
            text.contains("t-0        no leader  none    1,2       2") && text.ends_with("Add a third node.\n"),
            "{text}"
        );
        assert_eq!(serde_json::from_str::<ClusterStatus>(&render(&status, Output::Json)).unwrap(), status);
    }
}
