//! The log of a run: each line has the simulated time and the host. Any panic, also in a broker's task, ends the run.

use std::cell::Cell;
use std::time::Duration;

use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;
use tracing_subscriber::prelude::*;

thread_local! {
    static CONTEXT: Cell<(Duration, i32)> = const { Cell::new((Duration::ZERO, 0)) };
}

/// Labels the following lines. Node 0 stands for the clients and the schedule.
pub(crate) fn set_context(now: Duration, node: i32) {
    CONTEXT.set((now, node));
}

struct Context;

impl FormatTime for Context {
    fn format_time(&self, out: &mut Writer<'_>) -> std::fmt::Result {
        let (now, node) = CONTEXT.get();
        write!(out, "{:8.3} n{node}", now.as_secs_f64())
    }
}

pub(crate) fn install() {
    let more = std::env::var("LEVADA_SIM_LOG").map(|more| format!(",{more}")).unwrap_or_default();
    let targets: Targets = format!("simulation=info,levada_broker=info{more}").parse().unwrap();
    let format = tracing_subscriber::fmt::layer().with_ansi(false).with_target(false).with_timer(Context);
    tracing_subscriber::registry().with(format.with_writer(std::io::stderr)).with(targets).init();
    std::panic::set_hook(Box::new(|panic| {
        let (now, node) = CONTEXT.get();
        eprintln!("{:8.3} n{node} FAILED: {}", now.as_secs_f64(), panic.to_string().replace('\n', " "));
        std::process::exit(1);
    }));
}
