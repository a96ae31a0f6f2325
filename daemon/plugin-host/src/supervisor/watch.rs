//! The thread that spawns a child, watches its limits and reaps it.

use super::{cause::Cause, dispatch, output::Output, process::Process};
use crate::spec::HostSpec;
use levada_connector_api::{ConnectorError, Result};
use levada_env::{
    Instant,
    child::{Child, Exit},
    thread,
};
use serde_json::Value as Json;
use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    time::Duration,
};

/// These variables configure the node, and some hold its secrets.
const HIDDEN_VARIABLES: &str = "LEVADA_";
/// The interval between checks of the limits.
const TICK: Duration = Duration::from_millis(100);
/// The interval between checks for an exit that is imminent.
const EXIT_TICK: Duration = Duration::from_millis(2);
/// How long a child may take to exit once the connection has ended.
const EXIT_TIME: Duration = Duration::from_secs(2);
/// The same for a JVM, which runs the shutdown hooks of its plugins.
const JVM_EXIT_TIME: Duration = Duration::from_secs(5);
/// The exit code of `-XX:+ExitOnOutOfMemoryError`.
const JVM_OUT_OF_MEMORY: Exit = Exit::Code(3);
/// The number of final reads, which is enough to drain both pipes. It is limited because a process that has left the
/// child's process group could write forever.
const LAST_READS: usize = 256;

static RUNNING_JVMS: AtomicUsize = AtomicUsize::new(0);

/// The number of JVMs that have not exited. The kernel kills them when the node exits.
pub fn running_jvms() -> usize {
    RUNNING_JVMS.load(Ordering::Relaxed)
}

/// Starts a child and its threads.
pub(crate) fn start(spec: &HostSpec) -> Result<Arc<Process>> {
    let (sender, started) = mpsc::sync_channel(1);
    let own = spec.clone();
    // The send cannot fail, because the receiver waits for this one message.
    let supervise = move || match spawn(own) {
        Ok((child, process)) => {
            drop(sender.send(Ok(Arc::clone(&process))));
            RUNNING_JVMS.fetch_add(process.is_jvm.into(), Ordering::Relaxed);
            watch(child, &process);
            RUNNING_JVMS.fetch_sub(process.is_jvm.into(), Ordering::Relaxed);
        }
        Err(error) => drop(sender.send(Err(error))),
    };
    let outcome = thread::spawn("plugin-watch", supervise).and_then(|_| started.recv().map_err(io::Error::other)?);
    outcome.map_err(|cause| {
        let message = format!("could not start the plugin process {}: {cause}", spec.program.command.display());
        match cause.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied => ConnectorError::fatal(message),
            _ => ConnectorError::retries_used_up(message, ConnectorError::retriable(cause.to_string())),
        }
    })
}

fn spawn(spec: HostSpec) -> io::Result<(Child, Arc<Process>)> {
    let (child, socket) = Child::spawn(&spec.program, HIDDEN_VARIABLES)?;
    let process = Arc::new(Process::new(spec, child.id(), socket));
    let reader = Arc::clone(&process);
    thread::spawn("plugin-read", move || dispatch::read(&reader))?;
    Ok((child, process))
}

fn watch(mut child: Child, process: &Arc<Process>) {
    let (connector, pid) = (&process.name, process.pid);
    tracing::debug!(connector, pid, "started a plugin process");
    let mut output = Output::new(connector);
    let reason = wait_for_end(&mut child, process, &mut output);
    let exit = child.end();
    for _ in 0..LAST_READS {
        if !child.read_output(Duration::ZERO, |stream, bytes| output.push(stream, bytes)) {
            break;
        }
    }
    let is_released = matches!(process.ending.lock().exit, Some((_, Cause::Released)));
    let last_lines = output.finish();
    let cause = reason.unwrap_or_else(|| match exit {
        Exit::Code(0) if is_released => Cause::Released,
        JVM_OUT_OF_MEMORY if process.is_jvm && last_lines.contains("OutOfMemoryError") => Cause::Heap,
        exit => Cause::Exited(exit),
    });
    if matches!(cause, Cause::Released | Cause::Killed) {
        tracing::debug!(connector, pid, "the plugin process {cause}");
    } else {
        tracing::error!(connector, pid, "the plugin process {cause}");
    }
    process.ended(&format!("the plugin process {cause}{last_lines}"));
}

/// Returns the reason to kill the child, or `None` once it has exited.
fn wait_for_end(child: &mut Child, process: &Arc<Process>, output: &mut Output) -> Option<Cause> {
    let (mut checked, mut timeout) = (Instant::now(), TICK);
    let exit_time = if process.is_jvm { JVM_EXIT_TIME } else { EXIT_TIME };
    loop {
        let was_active = child.read_output(timeout, |stream, bytes| output.push(stream, bytes));
        let (has_exited, now) = (child.has_exited(), Instant::now());
        let mut ending = process.ending.lock();
        if has_exited || ending.kill.is_some() {
            return ending.kill.take();
        }
        if let Some((_, cause)) = ending.exit.take_if(|(since, _)| now.duration_since(*since) >= exit_time) {
            return Some(cause);
        }
        let is_exiting = ending.exit.is_some() || (was_active && !child.has_output());
        drop(ending);
        if now.duration_since(checked) >= TICK {
            checked = now;
            output.tick(now);
            if let Err(cause) = check_limits(child, process, now) {
                process.kill_for(cause);
                return process.ending.lock().kill.take();
            }
        }
        timeout = if is_exiting { EXIT_TICK } else { TICK.saturating_sub(now.duration_since(checked)) + EXIT_TICK };
    }
}

fn check_limits(child: &Child, process: &Arc<Process>, now: Instant) -> Result<(), Cause> {
    if let Some(limit) = process.limits.memory_bytes
        && let Some(bytes) = child.memory_bytes().filter(|bytes| *bytes > limit)
    {
        return Err(Cause::Memory { bytes, limit });
    }
    let cancelled = process.calls.lock().check(process.limits.stop, now)?;
    for object in cancelled {
        let own = Arc::clone(process);
        process.in_background(move || own.peer.notify(object, "cancel", Json::Null));
    }
    Ok(())
}
