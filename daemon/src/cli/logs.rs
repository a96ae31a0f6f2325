//! `levada logs`: what a node has logged about a connector.

use super::{
    CliError, complete,
    output::{Format, Tone, clean, painted, write, yaml},
    remote::{Access, Rest, block_on, decode},
};
use clap::Args;
use clap_complete::ArgValueCandidates;
use jiff::Timestamp;
use levada_env::time::{self, Duration};
use levada_rest::v1::{ConnectorLogs, LogLine};
use reqwest::Method;
use serde_json::Value as Json;

/// How often `--follow` polls.
const EVERY: Duration = Duration::from_secs(1);
/// Levels, the worst first.
const LEVELS: [&str; 5] = ["ERROR", "WARN", "INFO", "DEBUG", "TRACE"];

/// `levada logs`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  levada logs orders
  levada logs orders -f --level warn")]
pub(super) struct LogsArgs {
    /// Connector
    #[arg(add = ArgValueCandidates::new(complete::connectors))]
    pub connector: String,

    /// Print new lines until Ctrl-C
    #[arg(long, short)]
    pub follow: bool,

    /// Number of recent lines to show
    #[arg(long, short = 'n', value_name = "COUNT", default_value_t = 100)]
    pub lines: u64,

    /// Minimum level: error, warn, info, debug or trace
    #[arg(long, value_name = "LEVEL", value_parser = level)]
    pub level: Option<usize>,

    #[command(flatten)]
    pub access: Access,
}

fn level(name: &str) -> Result<usize, String> {
    let found = LEVELS.iter().position(|known| known.eq_ignore_ascii_case(name));
    found.ok_or_else(|| "use error, warn, info, debug or trace".to_owned())
}

/// Runs `levada logs`.
pub(super) fn run(arguments: &LogsArgs) -> Result<(), CliError> {
    let rest = Rest::new(&arguments.access.target()?)?;
    let path = ["v1", "connectors", arguments.connector.as_str(), "logs"];
    block_on(async {
        let limit = arguments.lines.to_string();
        let mut response = rest.call(Method::GET, &path, &[("limit", &limit)], None).await?;
        loop {
            let ConnectorLogs { lines, next, .. } = decode(&response)?;
            let text: String = lines
                .iter()
                .zip(response["lines"].as_array().into_iter().flatten())
                .filter(|(line, _)| is_wanted(arguments, line))
                .map(|(line, json)| shown(line, json, arguments.access.output))
                .collect();
            if !text.is_empty() && !write(text.as_bytes())? {
                return Ok(());
            }
            if !arguments.follow {
                return Ok(());
            }
            let next = next.to_string();
            time::sleep(EVERY).await;
            response = rest.call(Method::GET, &path, &[("after", &next)], None).await?;
        }
    })
}

fn is_wanted(arguments: &LogsArgs, line: &LogLine) -> bool {
    let level = level(&line.level).ok();
    arguments.level.is_none_or(|wanted| level.is_none_or(|level| level <= wanted))
}

/// Formats `line`; `json` is the same line as the node sent it.
fn shown(line: &LogLine, json: &Json, format: Format) -> String {
    match format {
        Format::Json => format!("{json}\n"),
        Format::Yaml => format!("---\n{}", yaml(json)),
        Format::Name => format!("{}\n", clean(&line.text)),
        Format::Table => {
            let time = Timestamp::from_millisecond(line.timestamp);
            let time = time.map(|time| format!("{time:.3}")).unwrap_or_default();
            let tone = match line.level.as_str() {
                "ERROR" => Tone::Bad,
                "WARN" => Tone::Warning,
                _ => Tone::Faint,
            };
            let task = line.task.map(|task| format!("task {task}: ")).unwrap_or_default();
            let level = tone.paint(&format!("{:5}", line.level), painted());
            format!("{time} {level} {task}{}\n", clean(&line.text))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_line_has_time_level_and_task() {
        let line = json!({"timestamp": 1_797_915_672_393_i64, "level": "WARN", "task": 0, "text": "slow\u{1b}"});
        assert_eq!(
            shown(&decode(&line).unwrap(), &line, Format::Table),
            "2026-12-22T05:01:12.393Z WARN  task 0: slow\\u{1b}\n"
        );
        assert!(level("loud").is_err() && level("warn") < level("info"));
    }
}
