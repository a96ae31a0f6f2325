//! What the stream does in a round, between its messages.

/// The periodic jobs, which no message triggers.
#[derive(Clone, Copy, Debug)]
pub(super) enum Chore {
    Heartbeat,
    Deliver,
    IdleCheckpoint,
    FetchSignals,
    ForgetCommits,
    Mirror,
    Names,
    Joins,
    Findings,
    Rows,
    Reads,
}

/// A round runs each job once, in this order. Rows are sent for a limited time, so that they cannot starve the messages.
pub(super) const ROUND: &[Chore] = &[
    Chore::Heartbeat,
    Chore::Deliver,
    Chore::IdleCheckpoint,
    Chore::FetchSignals,
    Chore::ForgetCommits,
    Chore::Mirror,
    Chore::Names,
    Chore::Joins,
    Chore::Findings,
    Chore::Rows,
    Chore::Reads,
];
