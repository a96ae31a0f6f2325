//! `levada health`: a probe for containers, which need no curl for it.

use super::{
    CliError,
    output::{Output, clean},
    remote::{Access, Rest, block_on},
};
use clap::Args;
use levada_env::time::{self, Duration};

/// `levada health`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  levada health
  levada health --url http://127.0.0.1:18083 --live

It needs no credentials. Connectors do not count; `levada why` reports on those.")]
pub(super) struct HealthArgs {
    /// Check liveness instead of readiness: fail only if a restart would help
    #[arg(long)]
    pub live: bool,

    /// Maximum time to wait for the response
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = super::duration::timeout_ms)]
    pub timeout: u64,

    #[command(flatten)]
    pub access: Access,
}

/// Runs `levada health`. Every failure exits with 1, because Docker reserves the other codes.
pub(super) fn run(arguments: &HealthArgs) -> Result<(), CliError> {
    block_on(probe(arguments)).map_err(|error| CliError::runtime(error.message))
}

async fn probe(arguments: &HealthArgs) -> Result<(), CliError> {
    let rest = Rest::new(&arguments.access.target()?)?;
    // Apache Kafka's worker has `/health` too.
    let path: &[&str] = if arguments.live { &["health", "live"] } else { &["health"] };
    let response = time::timeout(Duration::from_millis(arguments.timeout), rest.get(path)).await;
    let limit = super::output::units::duration(arguments.timeout);
    let timed_out = |_| CliError::runtime(format!("no response from {} in {limit}", rest.address()));
    let data = response.map_err(timed_out)??;
    let status = clean(data["status"].as_str().unwrap_or("healthy"));
    Output { data, text: format!("{status}\n"), names: vec![status] }.print(arguments.access.output)
}
