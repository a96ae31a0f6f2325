//! Requests that receive their response only once a connector has reached its desired state.

use super::{
    command::{Done, Held, Reply},
    error::HerderError,
    slot::Slot,
};
use levada_connector_api::Config;
use std::collections::BTreeMap;
use tokio::sync::mpsc::Sender;

/// A waiting request.
pub(super) enum Waiter {
    /// A stop or a deletion.
    Settled(Reply<()>),
    /// A restart of the connector instance.
    Restarted(Reply<()>),
    /// A restart of one task.
    TaskRestarted(usize, Reply<()>),
    /// An offset change, which needs the connector to stay stopped.
    Hold(Reply<Held>),
}

/// The waiting requests of each connector, in arrival order.
pub(super) struct Waiters {
    queues: BTreeMap<String, Vec<Waiter>>,
    /// Where a [`Held`] reports its release.
    done: Sender<Done>,
}

impl Waiters {
    pub(super) fn new(done: Sender<Done>) -> Self {
        Self { queues: BTreeMap::new(), done }
    }

    pub(super) fn add(&mut self, name: &str, waiter: Waiter) {
        self.queues.entry(name.to_owned()).or_default().push(waiter);
    }

    /// Responds to the requests for a connector that has reached its desired state. Granting a hold makes the slot
    /// busy, so later requests keep waiting.
    pub(super) fn settled(&mut self, name: &str, slot: &mut Slot, config: Config) {
        let mut waiters = self.queues.remove(name).unwrap_or_default().into_iter();
        for waiter in waiters.by_ref() {
            match waiter {
                Waiter::Settled(reply) => drop(reply.send(Ok(()))),
                // The connector or task has moved to another worker.
                Waiter::Restarted(reply) if !slot.share.has_instance() => drop(reply.send(Err(HerderError::Conflict))),
                Waiter::Hold(reply) if !slot.share.has_instance() => drop(reply.send(Err(HerderError::Conflict))),
                Waiter::TaskRestarted(number, reply) if !slot.share.has_task(number) => {
                    drop(reply.send(Err(HerderError::Conflict)));
                }
                Waiter::Restarted(reply) => {
                    let failed = slot.failed.is_some();
                    let message = format!("Failed to start connector: {name}");
                    drop(reply.send(if failed { Err(HerderError::Plugin(message)) } else { Ok(()) }));
                }
                Waiter::TaskRestarted(number, reply) => {
                    let started = slot.tasks.get(&number).is_some_and(|task| task.running.is_some());
                    let message = format!("Failed to start task: {name}-{number}");
                    drop(reply.send(if started { Ok(()) } else { Err(HerderError::Plugin(message)) }));
                }
                Waiter::Hold(reply) => {
                    let Ok(permit) = self.done.clone().try_reserve_owned() else {
                        drop(reply.send(Err(HerderError::Conflict)));
                        continue;
                    };
                    if slot.instance.is_some() || !slot.tasks.is_empty() {
                        drop(reply.send(Err(HerderError::not_stopped(name))));
                        continue;
                    }
                    slot.busy = true;
                    // If the caller has stopped waiting, dropping the hold releases the connector.
                    drop(reply.send(Ok(Held { name: name.to_owned(), config, permit: Some(permit) })));
                    break;
                }
            }
        }
        let remaining: Vec<Waiter> = waiters.collect();
        if !remaining.is_empty() {
            self.queues.insert(name.to_owned(), remaining);
        }
    }

    /// Responds to the requests for a connector that was deleted and no longer runs.
    pub(super) fn removed(&mut self, name: &str) {
        for waiter in self.queues.remove(name).unwrap_or_default() {
            match waiter {
                Waiter::Settled(reply) => drop(reply.send(Ok(()))),
                Waiter::Restarted(reply) | Waiter::TaskRestarted(_, reply) => {
                    drop(reply.send(Err(HerderError::connector_not_found(name))));
                }
                Waiter::Hold(reply) => drop(reply.send(Err(HerderError::connector_not_found(name)))),
            }
        }
    }
}
