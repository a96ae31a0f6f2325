//! The child's threads: the main one reads frames, and each object has one that runs its requests.

use super::{context::Link, log, objects::Object, plugins::Plugins};
use crate::{
    pool::Pool,
    protocol::{FrameError, HOST, Message, Peer, Reply, VERSION, panic_error, unknown_method},
    spec::Load,
};
use levada_connector_api::{Config, ConnectorError, Diagnostic, NodeSettings, Result, abi::json};
use levada_env::{child, memory, thread};
use parking_lot::Mutex;
use serde_json::json;
use std::{
    collections::HashMap,
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc, OnceLock,
        atomic::Ordering,
        mpsc::{self, Receiver, Sender},
    },
    time::Duration,
};

/// The idle time after which an object's thread returns free memory to the system.
const IDLE: Duration = Duration::from_secs(2);

/// Serves the node on descriptor 0 until it closes the connection. `builtin` is called if the node asks for those classes.
///
/// Calls may still be running on return, so end the process without waiting for threads or for the exit handlers of libraries.
pub fn serve(builtin: fn() -> Plugins) -> io::Result<()> {
    let peer = Arc::new(Peer::new(child::take_parent_socket()?));
    child::set_process_name("levada-plugin");
    log::install(Arc::clone(&peer));
    let server =
        Arc::new(Server { peer, builtin, plugins: OnceLock::new(), objects: Mutex::default(), pool: Pool::default() });
    let end = server.peer.read(|message| {
        server.receive(message);
        Ok(())
    });
    match end {
        FrameError::Closed(_) => Ok(()),
        violation => Err(io::Error::other(violation)),
    }
}

struct Server {
    peer: Arc<Peer>,
    builtin: fn() -> Plugins,
    /// Set by `hello`.
    plugins: OnceLock<Plugins>,
    objects: Mutex<HashMap<u32, Entry>>,
    pool: Pool,
}

struct Entry {
    link: Arc<Link>,
    /// The object's request queue. It stays short, because the node waits for each response.
    requests: Sender<(u32, Message)>,
}

impl Server {
    fn receive(self: &Arc<Self>, mut message: Message) {
        let Some(id) = message.id else { return self.notified(&message) };
        let method = message.method.clone();
        let queued = if message.object == HOST || method == "create" {
            let server = Arc::clone(self);
            let job = move || {
                let outcome = guarded(&mut message, |request| server.requested(request));
                server.peer.respond(id, &message.method, outcome);
            };
            self.pool.run(job).map_err(no_thread)
        } else {
            let object = message.object;
            let sent = self.objects.lock().get(&object).is_some_and(|entry| entry.requests.send((id, message)).is_ok());
            if sent { Ok(()) } else { Err(ConnectorError::fatal(format!("{method} was called on a released object"))) }
        };
        if let Err(error) = queued {
            // This write cannot deadlock, because the node's reader thread never waits for a write.
            self.peer.respond(id, &method, Err(error));
        }
    }

    fn notified(&self, message: &Message) {
        match message.method.as_str() {
            "log_level" => log::set_level(message.params["level"].as_str().unwrap_or_default()),
            "cancel" => {
                if let Some(link) = self.link(message.object) {
                    link.is_cancelled.store(true, Ordering::Release);
                }
            }
            _ => {}
        }
    }

    fn requested(self: &Arc<Self>, request: &mut Message) -> Result<Reply> {
        if request.method == "hello" {
            return self.hello(request);
        }
        let plugins = self.plugins.get().ok_or_else(|| ConnectorError::fatal("the first request must be hello"))?;
        match request.method.as_str() {
            "describe" => Ok(plugins.describe().into()),
            "validate" => {
                let keys = &plugins.connector(&request.take::<String>("class")?)?.0.config_def;
                let config: Config = request.take("config")?;
                let errors = keys.diagnose(&config).1;
                let advice = if errors.is_empty() { keys.warnings(&config) } else { Vec::new() };
                Ok(json!({ "errors": Diagnostic::to_key_errors_json(&errors), "advice": Diagnostic::to_key_errors_json(&advice) }).into())
            }
            "check_signal" => {
                let check = self.link(request.take("task")?).and_then(|link| link.signal_check.lock().clone());
                let signals = json::to_signals(&json!([request.take_json("signal")]));
                check.zip(signals.first()).map_or(Ok(()), |(check, signal)| check(signal)).map(Reply::of)
            }
            "create" => self.host(request.object, Object::create(plugins, request)?),
            _ => Err(unknown_method(request)),
        }
    }

    fn hello(&self, request: &mut Message) -> Result<Reply> {
        if request.params["protocol"] != VERSION {
            let theirs = &request.params["protocol"];
            return Err(ConnectorError::fatal(format!(
                "this host uses version {VERSION} of the plugin protocol, not {theirs}"
            )));
        }
        log::set_level(&request.take::<String>("log_level")?);
        if !request.params["node"].is_null() {
            NodeSettings::from_json(&request.params["node"]).install();
        }
        let plugins = match request.take("load")? {
            Load::Builtin => (self.builtin)(),
            Load::Library { path } => Plugins::load(&path)?,
            Load::Program { .. } => return Err(ConnectorError::fatal("a program must be its own host")),
            Load::Java { .. } => return Err(ConnectorError::fatal("this host cannot run Java plugins")),
        };
        self.plugins.get_or_init(|| plugins);
        Ok(json!({ "protocol": VERSION, "extensions": true }).into())
    }

    fn link(&self, object: u32) -> Option<Arc<Link>> {
        self.objects.lock().get(&object).map(|entry| Arc::clone(&entry.link))
    }

    /// Gives a new object its thread.
    fn host(self: &Arc<Self>, number: u32, object: Object) -> Result<Reply> {
        let (link, (requests, received)) = (Link::new(Arc::clone(&self.peer), number), mpsc::channel());
        let (server, own) = (Arc::clone(self), Arc::clone(&link));
        thread::spawn(&format!("object-{number}"), move || server.run(object, &own, &received)).map_err(no_thread)?;
        self.objects.lock().insert(number, Entry { link, requests });
        Ok(Reply::default())
    }

    fn run(self: &Arc<Self>, mut object: Object, link: &Arc<Link>, requests: &Receiver<(u32, Message)>) {
        log::set_object(link.object);
        // After a panic, the object's state is unknown. So its next call fails too, in case the node could only log the
        // first failure.
        let mut panic: Option<String> = None;
        while let Some((id, mut request)) = next(requests) {
            if request.method == "release" {
                let outcome = guarded(&mut request, |_| {
                    drop(object);
                    Ok(Reply::default())
                });
                self.objects.lock().remove(&link.object);
                // Break a possible reference cycle: the signal check may own the context, which owns the link.
                drop(link.signal_check.lock().take());
                self.peer.respond(id, "release", outcome);
                return memory::release_memory();
            }
            let call = AssertUnwindSafe(|| match &panic {
                Some(message) if request.method != "stop" => Err(ConnectorError::fatal(message.clone())),
                _ if request.method == "task" => self.host(request.take("task")?, object.create_task(&request)?),
                _ => object.call(link, &mut request),
            });
            let outcome = catch_unwind(call).unwrap_or_else(|payload| {
                let error = panic_error(&request.method, &*payload);
                panic = Some(error.message.clone());
                Err(error)
            });
            self.peer.respond(id, &request.method, outcome);
        }
    }
}

fn next(requests: &Receiver<(u32, Message)>) -> Option<(u32, Message)> {
    requests.recv_timeout(IDLE).ok().or_else(|| {
        memory::release_memory();
        requests.recv().ok()
    })
}

/// Turns a panic into an error.
fn guarded(request: &mut Message, serve: impl FnOnce(&mut Message) -> Result<Reply>) -> Result<Reply> {
    catch_unwind(AssertUnwindSafe(|| serve(request)))
        .unwrap_or_else(|payload| Err(panic_error(&request.method, &*payload)))
}

fn no_thread(cause: io::Error) -> ConnectorError {
    let message = "the plugin process could not start a thread";
    ConnectorError::retries_used_up(message, ConnectorError::retriable(cause.to_string()))
}
