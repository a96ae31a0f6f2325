//! Why a child ended, as a message for its connector's status.

use crate::{protocol::FrameError, spec::Deadline};
use levada_env::child::{Exit, signal_name};
use std::{fmt, io};

#[derive(Debug)]
pub(super) enum Cause {
    /// No connector, task or stage uses the child any more.
    Released,
    /// [`crate::Host::kill`].
    Killed,
    /// It ended without being killed by the node.
    Exited(Exit),
    Memory {
        bytes: u64,
        limit: u64,
    },
    /// A JVM ended because of an `OutOfMemoryError`.
    Heap,
    Deadline {
        method: &'static str,
        deadline: Deadline,
    },
    NotStopping {
        method: &'static str,
        deadline: Deadline,
    },
    Disconnected,
    Protocol(FrameError),
    NoThread(io::Error),
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Released => write!(f, "was shut down"),
            Self::Killed => write!(f, "was killed by the node"),
            Self::Exited(Exit::Code(code)) => write!(f, "exited with code {code}"),
            Self::Exited(Exit::Signal(signal)) => match signal_name(*signal) {
                Some("SIGKILL") => write!(f, "was ended by SIGKILL, from a user or the kernel's out-of-memory killer"),
                Some(name) => write!(f, "was ended by {name}"),
                None => write!(f, "was ended by signal {signal}"),
            },
            Self::Memory { bytes, limit } => write!(
                f,
                "was killed because it used {bytes} bytes of memory, more than plugin.process.memory.bytes={limit}; \
                 raise the limit if the connector needs more"
            ),
            Self::Heap => write!(
                f,
                "ran out of heap memory (OutOfMemoryError); raise plugin.process.memory.bytes of the connector or the worker"
            ),
            Self::Deadline { method: "put", deadline } => write!(
                f,
                "was killed because put did not return within {deadline}; if the sink is only slow, lower \
                 consumer.override.max.poll.records or raise consumer.override.max.poll.interval.ms"
            ),
            Self::Deadline { method, deadline } => {
                write!(f, "was killed because {method} did not return within {deadline}")
            }
            Self::NotStopping { method, deadline } => {
                write!(f, "was killed because a task did not stop within {deadline}; it was in {method}")
            }
            Self::Disconnected => write!(f, "was killed because it closed its connection to the node"),
            Self::Protocol(error) => write!(f, "was killed because it violated the plugin protocol: {error}"),
            Self::NoThread(error) => write!(f, "was killed because the node could not start a thread for it: {error}"),
        }
    }
}
