//! Keeps `apply` from pruning while a sink has no topic to read. Such a sink is healthy, but replaces nothing.

use super::{Waiting, deployed};
use crate::cli::{CliError, output::say, remote::Rest};
use crate::connector_files::Definition;
use levada_connect::{store::TargetState, validate::RawConfig};
use levada_env::time::{self, Duration};
use levada_java_compat::regex::JavaRegex;

/// Fails if one of the deployed `definitions` is a sink whose topics neither exist nor are declared by one of the sources.
/// With `--wait`, a source among `changed` gets time to create them.
pub(super) async fn check(
    rest: &Rest,
    definitions: &[Definition],
    changed: &[(String, TargetState)],
    waiting: &Waiting,
) -> Result<(), CliError> {
    let (mut sinks, mut sources, mut seconds) = (Vec::new(), Vec::new(), 0);
    for Definition { name, .. } in definitions {
        let found = deployed::existing(rest, name).await?;
        if found.kind == "sink" {
            sinks.push((name, found));
        } else if found.state == TargetState::Started {
            sources.push(name);
            if waiting.wait && changed.iter().any(|(other, _)| other == name) {
                seconds = waiting.timeout_ms.div_ceil(1000);
            }
        }
    }
    sinks.retain(|(_, sink)| !reads_any(&sink.config, &[]) && !sink.sources.iter().any(|name| sources.contains(&name)));
    while let Some((name, _)) = sinks.first() {
        let Some(topics) = rest.find(&["v1", "topics"]).await? else {
            say(&format!("note: this worker cannot list topics, so those of {name} and other sinks are not checked"));
            break;
        };
        let names = topics.as_array().into_iter().flatten().filter_map(|topic| topic["name"].as_str());
        let names: Vec<_> = names.map(str::to_owned).collect();
        sinks.retain(|(_, sink)| !reads_any(&sink.config, &names));
        let Some((name, deployed::Deployed { config, .. })) = sinks.first() else { break };
        if seconds == 0 {
            let key = if value(config, "topics").is_empty() { "topics.regex" } else { "topics" };
            return Err(CliError::runtime(format!(
                "nothing was pruned: {name} has no topic to read, because {key}={} matches none; correct it, or create the \
                 topic with `levada topics create`",
                value(config, key)
            )));
        }
        seconds -= 1;
        time::sleep(Duration::from_secs(1)).await;
    }
    Ok(())
}

fn value<'a>(config: &'a RawConfig, key: &str) -> &'a str {
    config.get(key).and_then(Option::as_deref).unwrap_or_default().trim()
}

fn list<'a>(config: &'a RawConfig, key: &str) -> impl Iterator<Item = &'a str> {
    value(config, key).split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Also true if only the worker can tell: for another cluster, or a placeholder.
fn reads_any(sink: &RawConfig, topics: &[String]) -> bool {
    let pattern = value(sink, "topics.regex");
    let regex = JavaRegex::new(pattern).ok().filter(|_| !pattern.is_empty());
    !value(sink, "consumer.override.bootstrap.servers").is_empty()
        || pattern.contains("${")
        || list(sink, "topics").any(|name| name.contains("${") || topics.iter().any(|topic| topic == name))
        || regex.is_some_and(|regex| topics.iter().any(|topic| regex.matches(topic).unwrap_or(false)))
}
