//! The inputs and outputs of one step of the reconciler, which its parts share.

use super::command::{Command, ReceiptRead, Response};
use crate::{
    pipeline::Pipeline,
    planning::{Consumers, Loss},
};
use levada_status::repairs::{LogRepairs, Ticket};
use levada_table_sync::{Review, TableRecord};
use std::time::Duration;

/// One step for one source.
pub(crate) struct Turn<'a> {
    pub pipeline: &'a Pipeline,
    pub consumers: &'a Consumers<'a>,
    pub responses: &'a [Response],
    pub now: Duration,
    pub tickets: &'a mut Ticket,
    /// The state that is stored after the other commands, so that a refill ends only after its gaps and reviews.
    pub repairs: LogRepairs,
    pub commands: Vec<Command>,
    /// Set once the commands change facts from which the next run would be chosen.
    pub is_outdated: bool,
}

impl Turn<'_> {
    /// Stores reviews of the source's tables.
    pub(crate) fn store_reviews(&mut self, connector: &str, reviews: Vec<(String, Review)>) {
        if !reviews.is_empty() {
            self.commands.push(Command::StoreReviews { connector: connector.to_owned(), reviews });
        }
    }

    /// Stores the source's own review of each table that gets one.
    pub(crate) fn review(&mut self, records: &[TableRecord], review_of: impl Fn(&TableRecord) -> Option<Review>) {
        let pipeline = self.pipeline;
        let named = |record| Some((pipeline.topic_key(record), review_of(record)?));

        self.store_reviews(pipeline.name(), records.iter().filter_map(named).collect());
    }

    /// Adds an event of the source.
    pub(crate) fn announce(&mut self, kind: &'static str, text: String) {
        self.commands.push(Command::Announce { connector: self.pipeline.name().to_owned(), kind, text });
    }

    pub(crate) fn close_gaps(&mut self, sink: &str, ids: Vec<String>) {
        if !ids.is_empty() {
            self.commands.push(Command::CloseGaps { sink: sink.to_owned(), ids });
        }
    }

    /// Keeps a note for the changes that a log has missed, because no repair restores their history.
    pub(crate) fn remember_lost_history(&mut self, sink: &str, topic: &str, loss: Loss) {
        let (topic, occurrence) = match loss {
            Loss::OfTable(revision) => (Some(topic.to_owned()), revision.to_string()),
            Loss::OfStream => (None, self.consumers.last_gap().to_string()),
        };
        self.commands.push(Command::AddLostHistory { sink: sink.to_owned(), topic, occurrence });
    }
}

/// Reads a source's receipt again and again, one read at a time.
#[derive(Default)]
pub(crate) struct ReceiptPoll {
    pending: Option<Ticket>,
    not_before: Duration,
}

impl ReceiptPoll {
    pub(crate) fn starting_at(not_before: Duration) -> Self {
        Self { pending: None, not_before }
    }

    /// Returns the result of the pending read if it has arrived. The next read follows after `pause`.
    pub(crate) fn poll<'a>(&mut self, turn: &mut Turn<'a>, server: &str, pause: Duration) -> Option<&'a ReceiptRead> {
        let Some(pending) = self.pending else {
            if turn.now >= self.not_before {
                let ticket = *self.pending.insert(turn.tickets.draw());
                turn.commands.push(Command::ReadReceipt { ticket, server: server.to_owned() });
            }
            return None;
        };

        let read = turn.responses.iter().find_map(|response| match response {
            Response::Receipt(ticket, read) if *ticket == pending => Some(read),
            _ => None,
        })?;
        *self = Self::starting_at(turn.now + pause);
        Some(read)
    }
}
