//! `levada offsets`: shows, sets and resets a connector's offsets.

use super::{
    CliError, complete,
    connectors::{Waiting, Wanted, overview_of, wait},
    leftovers,
    output::{Output, Table, painted, say},
    remote::{Access, Rest, block_on},
};
use crate::input_file;
use clap::{Args, Subcommand};
use clap_complete::ArgValueCandidates;
use levada_connector_api::Action;
use reqwest::Method;
use serde_json::{Value as Json, json};
use std::path::{Path, PathBuf};

/// `levada offsets`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  levada offsets show orders
  levada offsets set orders-sink orders/0=4711 --stop
  levada offsets show files -o json | jq '.offsets[0].offset.position = 0' | levada offsets set files -f - --stop
  levada offsets reset orders --stop

Offsets can be changed only while the connector is stopped. --stop stops it, and restores its state afterwards.")]
pub(super) struct OffsetsArgs {
    #[command(subcommand)]
    pub command: OffsetsCommand,

    #[command(flatten)]
    pub access: Access,
}

/// Commands of `levada offsets`.
#[derive(Clone, Debug, Subcommand)]
pub(super) enum OffsetsCommand {
    /// Show a connector's committed offsets
    Show {
        /// Connector
        #[arg(add = ArgValueCandidates::new(complete::connectors))]
        connector: String,
    },
    /// Set the offsets from which a connector resumes
    Set {
        /// Connector
        #[arg(add = ArgValueCandidates::new(complete::connectors))]
        connector: String,
        /// Partitions of a sink with the next offset to read
        #[arg(value_name = "TOPIC/PARTITION=OFFSET", required_unless_present = "file")]
        offsets: Vec<String>,
        /// File with offsets in the JSON form of `levada offsets show -o json`, for sources too; `-` is standard input
        #[arg(long, short, value_name = "FILE", conflicts_with = "offsets")]
        file: Option<PathBuf>,
        #[command(flatten)]
        stopping: Stopping,
    },
    /// Delete all offsets, so that the connector starts from the beginning
    Reset {
        /// Connector
        #[arg(add = ArgValueCandidates::new(complete::connectors))]
        connector: String,
        #[command(flatten)]
        stopping: Stopping,
    },
}

#[derive(Args, Clone, Debug, Default)]
pub(super) struct Stopping {
    /// Stop the connector first, and restore its state afterwards
    #[arg(long)]
    pub stop: bool,

    /// Accepted for scripts; this command never asks for confirmation
    #[arg(long, short)]
    pub yes: bool,
}

/// Runs `levada offsets`.
pub(super) fn run(arguments: &OffsetsArgs) -> Result<(), CliError> {
    let rest = Rest::new(&arguments.access.target()?)?;
    block_on(async {
        match &arguments.command {
            OffsetsCommand::Show { connector } => {
                let data = rest.get(&["connectors", connector, "offsets"]).await?;
                show(connector, data).print(arguments.access.output)
            }
            OffsetsCommand::Set { connector, offsets, file, stopping } => {
                let body = match file {
                    Some(path) => read(path)?,
                    None => of_sink(offsets)?,
                };
                change(&rest, connector, Some(&body), stopping).await
            }
            OffsetsCommand::Reset { connector, stopping } => change(&rest, connector, None, stopping).await,
        }
    })
}

fn show(connector: &str, data: Json) -> Output {
    let entries = data["offsets"].as_array().map(Vec::as_slice).unwrap_or_default();
    let mut names = Vec::new();
    let mut sink = Table::new(["TOPIC", "PARTITION", "OFFSET"]);
    let mut source = Table::new(["PARTITION", "OFFSET"]);
    for entry in entries {
        let (partition, offset) = (&entry["partition"], &entry["offset"]);
        if let Some(topic) = partition["kafka_topic"].as_str() {
            let (number, next) = (partition["kafka_partition"].to_string(), offset["kafka_offset"].to_string());
            names.push(format!("{topic}/{number}"));
            sink.row([topic.into(), number.into(), next.into()]);
        } else {
            names.push(partition.to_string());
            source.row([partition.to_string().into(), offset.to_string().into()]);
        }
    }
    if entries.is_empty() {
        say(&format!("{connector} has no offsets yet"));
    }
    let of_sink = entries.iter().any(|entry| entry["partition"]["kafka_topic"].is_string());
    let text = if of_sink { sink } else { source }.render(painted());
    Output { data, names, text }
}

/// Converts `orders/0=4711` to the body of Connect's request.
fn of_sink(offsets: &[String]) -> Result<Json, CliError> {
    let entry = |text: &String| {
        let (partition, offset) = text.rsplit_once('=')?;
        let (topic, partition) = partition.rsplit_once('/')?;
        let (partition, offset): (u32, u64) = (partition.parse().ok()?, offset.parse().ok()?);
        Some(json!({
            "partition": { "kafka_topic": topic, "kafka_partition": partition },
            "offset": { "kafka_offset": offset },
        }))
    };
    let wrong =
        |text: &String| CliError::config(format!("{text}: write TOPIC/PARTITION=OFFSET, for example orders/0=4711"));
    let entries: Result<Vec<Json>, CliError> =
        offsets.iter().map(|text| entry(text).ok_or_else(|| wrong(text))).collect();
    Ok(json!({ "offsets": entries? }))
}

fn read(path: &Path) -> Result<Json, CliError> {
    let text = input_file::read_input(path).map_err(|cause| CliError::unreadable(path, &cause))?;
    serde_json::from_str(&text).map_err(|cause| CliError::config(format!("{}: invalid JSON: {cause}", path.display())))
}

/// Alters the offsets, or resets all if none are given.
async fn change(rest: &Rest, connector: &str, offsets: Option<&Json>, stopping: &Stopping) -> Result<(), CliError> {
    if leftovers::of(rest, connector).await.is_some() {
        let forget = Action::levada("connectors forget", &[connector], &[]);
        return Err(CliError::runtime(format!("connector {connector} was deleted; `{forget}` removes its offsets")));
    }

    let waiting = Waiting { wait: true, timeout_ms: 60_000, ..Waiting::default() };
    let before = overview_of(rest, connector).await?.state;
    let stops = stopping.stop && before != "STOPPED";
    if stops {
        rest.put(&["connectors", connector, "stop"], None).await?;
        wait(rest, connector, Wanted::Stopped, &waiting).await?;
    }
    let method = if offsets.is_some() { Method::PATCH } else { Method::DELETE };
    let changed = rest.without_timeout().call(method, &["connectors", connector, "offsets"], &[], offsets).await;
    // Restore the state whether or not the change succeeded.
    let again = match (stops, before.as_str()) {
        (false, _) => Ok(Json::Null),
        (true, "PAUSED") => rest.put(&["connectors", connector, "pause"], None).await,
        (true, _) => rest.put(&["connectors", connector, "resume"], None).await,
    };
    let changed = changed.map_err(|failure| {
        let error = CliError::from(failure);
        let hint = if before == "STOPPED" || stops {
            ""
        } else {
            "\n--stop stops the connector first, and restores its state afterwards"
        };
        CliError { message: format!("{}{hint}", error.message), ..error }
    })?;
    say(changed["message"].as_str().unwrap_or("the offsets are changed"));
    again?;
    if stops {
        say(&format!("{connector} is back in its previous state"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_of_a_sink_are_named_in_one_word() {
        let body = of_sink(&["a/b=c/3=7".to_owned()]).unwrap();
        assert_eq!(body["offsets"][0]["partition"], json!({"kafka_topic": "a/b=c", "kafka_partition": 3}));
        assert_eq!(body["offsets"][0]["offset"]["kafka_offset"], json!(7));
        for wrong in ["a=1", "a/x=1", "a/0=-1", "a/0"] {
            assert!(of_sink(&[wrong.to_owned()]).unwrap_err().message.contains(wrong));
        }
    }
}
