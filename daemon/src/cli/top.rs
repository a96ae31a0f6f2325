//! `levada top`: a live view of throughput, lag and snapshot progress, unhealthy connectors first.

use super::{
    CliError,
    connectors::{Overview, overview},
    output::{Cell, Format, Output, Table, Tone, painted, redraw},
    remote::{Access, Rest, block_on},
};
use clap::Args;
use levada_env::time::{self, Duration};
use serde_json::json;
use std::{fmt::Write, io::IsTerminal};

/// `levada top`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  levada top
  levada top --interval 10 --rows 50
  levada top -o json | jq '.[] | select(.lag > 1000)'

At a terminal it refreshes until Ctrl-C; otherwise it prints once.")]
pub(super) struct TopArgs {
    /// Refresh interval
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = super::duration::timeout_ms)]
    pub interval: u64,

    /// Maximum number of connectors on the screen
    #[arg(long, value_name = "COUNT", default_value_t = 20)]
    pub rows: usize,

    /// Exit after this many refreshes
    #[arg(long, short = 'n', value_name = "COUNT")]
    pub count: Option<u64>,

    #[command(flatten)]
    pub access: Access,
}

/// Runs `levada top`.
pub(super) fn run(arguments: &TopArgs) -> Result<(), CliError> {
    let rest = Rest::new(&arguments.access.target()?)?;
    let format = arguments.access.output;
    let watched = format == Format::Table && std::io::stdout().is_terminal();
    let count = arguments.count.unwrap_or(if watched { u64::MAX } else { 1 });
    let rows = if watched { arguments.rows } else { usize::MAX };
    block_on(async {
        for number in 1..=count {
            let response = screen(overview(&rest).await?, rows);
            if watched {
                if !redraw(&response.text)? {
                    break;
                }
            } else {
                response.print(format)?;
            }
            if number < count {
                time::sleep(Duration::from_millis(arguments.interval)).await;
            }
        }
        Ok(())
    })
}

fn screen(mut all: Vec<Overview>, rows: usize) -> Output {
    all.sort_by(|a, b| (rank(&a.health), &a.name).cmp(&(rank(&b.health), &b.name)));
    let mut table = Table::new(["NAME", "HEALTH", "TASKS", "RECORDS/S", "LAG", "DETAIL"]);
    for one in all.iter().take(rows) {
        table.row([
            one.name.as_str().into(),
            Cell::state(&one.health),
            format!("{}/{}", one.running(), one.tasks.len()).into(),
            Cell::number(one.records_per_second.map(|rate| rate.round() as i64)),
            Cell::number(one.lag),
            one.detail().into(),
        ]);
    }
    let well = all.iter().filter(|one| one.health == "HEALTHY").count();
    // The `sum` of no floats is -0.
    let rate: f64 = all.iter().filter_map(|one| one.records_per_second).fold(0.0, |sum, rate| sum + rate);
    let tone = if well == all.len() { Tone::Good } else { Tone::Warning };
    let head = tone.paint(&format!("{well} of {} connectors are healthy", all.len()), painted());
    let mut text = format!("{head}, {rate:.0} records/s\n\n{}", table.render(painted()));
    if all.len() > rows {
        // Writing to a String cannot fail.
        let _ = writeln!(text, "and {} more (--rows)", all.len() - rows);
    }
    Output { data: json!(all), names: all.into_iter().map(|one| one.name).collect(), text }
}

/// The worst first.
fn rank(health: &str) -> u8 {
    match health {
        "FAILED" => 0,
        "STALLED" => 1,
        "DEGRADED" => 2,
        "STARTING" => 3,
        "HEALTHY" => 4,
        _ => 5,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unhealthy_connectors_come_first() {
        let one = |name: &str, health: &str, rate: f64| Overview {
            name: name.into(),
            health: health.into(),
            records_per_second: Some(rate),
            ..Overview::default()
        };
        let response = screen(vec![one("a", "HEALTHY", 10.4), one("b", "FAILED", 0.0), one("c", "PAUSED", 1.0)], 2);
        assert_eq!(response.names, ["b", "a", "c"]);
        assert!(response.text.starts_with("1 of 3 connectors are healthy, 11 records/s"), "{}", response.text);
        assert!(screen(Vec::new(), 2).text.contains(", 0 records/s"));
        assert!(response.text.ends_with("and 1 more (--rows)\n"), "{}", response.text);
    }
}
