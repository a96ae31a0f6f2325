//! Finds the first row event in topics. Their offsets do not show whether they have one, because announcements count too.

use crate::execution::{
    command::{Command, FirstRows, Response},
    turn::Turn,
};
use levada_status::repairs::Ticket;
use std::collections::BTreeMap;

/// One search in the topics of one sink.
pub(crate) enum RowSearch {
    Pending(Ticket),
    Done(FirstRows),
}

impl RowSearch {
    /// `starts` has the offset at which the search of each topic begins.
    pub(crate) fn start(turn: &mut Turn<'_>, sink: &str, starts: BTreeMap<String, i64>) -> Self {
        if starts.is_empty() {
            return Self::Done(FirstRows::new());
        }

        let ticket = turn.tickets.draw();
        turn.commands.push(Command::FindFirstRows { ticket, sink: sink.to_owned(), starts });
        Self::Pending(ticket)
    }

    /// Takes its result if that is among the `responses`. It has to see those of each step.
    pub(crate) fn receive(&mut self, responses: &[Response]) {
        for response in responses {
            if let Response::FirstRows(ticket, found) = response
                && matches!(self, Self::Pending(own) if own == ticket)
            {
                *self = Self::Done(found.clone());
            }
        }
    }

    pub(crate) fn result(&self) -> Option<&FirstRows> {
        match self {
            Self::Pending(_) => None,
            Self::Done(found) => Some(found),
        }
    }
}
