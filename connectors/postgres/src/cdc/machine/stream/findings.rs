//! With `preset=changes`, announces what scans have found, and ends the holds of repaired tables.
//!
//! A scan may be ahead of the stream. So the due tables are planned from the catalog ([`Query::Outlines`]), and announced
//! once the stream has reached that query. No later event can then be older than the announcement.

use crate::cdc::machine::{
    command::{Command, Query},
    state::{
        capture::Capture,
        ledger::SourceProgress,
        members::{Member, is_read_when_joining},
        tables::Method,
    },
};
use levada_connector_debezium::{
    announcements::{DueTable, Reading},
    config::SnapshotConfig,
};
use levada_table_sync::Outline;
use std::collections::{HashMap, HashSet};

/// The stream waits while the tables are planned.
const MAX_DUE_TABLES: usize = 500;

/// The state that lasts as long as one stream.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The position up to which everything was streamed.
    pub reached: u64,
    due: Vec<DueTable>,
    /// The outlines of those tables by OID, and the position that the stream has to reach first.
    outlines: HashMap<u64, Outline>,
    until: Option<u64>,
}

impl Findings {
    /// Takes the publication's members, after the ledger has.
    pub(super) fn listed(&mut self, capture: &mut Capture, present: &[Member]) -> Vec<Command> {
        if self.until.is_some() {
            return vec![Command::RequestPosition];
        }

        let Capture { announcements, config, ledger, output, .. } = capture;
        if !announcements.with(|announcer, histories| announcer.has_work(histories)) {
            return Vec::new();
        }

        let reading = readings(ledger, &config.snapshot, present);
        let markers = announcements.with(|announcer, histories| announcer.end_markers(histories, &reading));
        self.due = announcements.with(|announcer, histories| announcer.due(histories, MAX_DUE_TABLES, &reading));

        let mut commands = Vec::from_iter((!markers.is_empty()).then_some(Command::Checkpoint));
        output.batch.records.extend(markers.into_iter().map(Into::into));

        if !self.due.is_empty() {
            let oids = self.due.iter().filter_map(|table| Some(table.id? as u32));
            commands.push(Command::Query(Query::Outlines(oids.collect())));
        }
        commands
    }

    /// Takes the response to [`Query::Outlines`].
    pub(super) fn outlined(&mut self, outlines: Vec<Outline>, until: u64) -> Command {
        self.outlines = outlines.into_iter().filter_map(|outline| Some((outline.id?, outline))).collect();
        self.until = Some(until);
        Command::RequestPosition
    }

    /// Announces the due tables between two transactions, if the stream has reached them.
    pub(super) fn work(&mut self, capture: &mut Capture) -> Option<Command> {
        self.until.take_if(|until| *until <= self.reached)?;

        let Capture { announcements, planner, output, .. } = capture;
        let mut outlines = std::mem::take(&mut self.outlines);
        for table in self.due.drain(..) {
            let outline = table.id.and_then(|id| outlines.remove(&id)).filter(|it| it.qualified() == table.name);
            let records = announcements.with(|announcer, histories| {
                let outline = outline.map(|outline| planner.with_earlier_types(histories, outline));
                announcer.reached(histories, table, outline.as_ref())
            });
            output.batch.records.extend(records.into_iter().map(Into::into));
        }
        Some(Command::Checkpoint)
    }
}

/// Returns how far the table with a name and an OID has been read.
fn readings(ledger: &SourceProgress, config: &SnapshotConfig, present: &[Member]) -> impl Fn(&str, u64) -> Reading {
    let members: HashMap<_, _> = present.iter().map(|member| (member.name.as_str(), member)).collect();
    let waiting = |method| ledger.tables.waiting(method).map(|request| request.table.as_str()).collect::<HashSet<_>>();
    let whole = waiting(Method::Whole);
    let in_chunks = waiting(Method::InChunks);
    let is_wanted = is_read_when_joining(config);

    move |name, oid| {
        // The listing may be older than the scan, and lacks the members whose names are in doubt.
        let Some(member) = members.get(name).filter(|member| u64::from(member.oid) == oid) else {
            return Reading::Awaited;
        };
        if let Some(reading) = ledger.running_read(name, member.oid) {
            return reading;
        }

        let loaded = ledger.members.0.as_ref();
        let is_unread = loaded.is_some_and(|loaded| !loaded.members.contains(&member.token));
        let is_requested = loaded.is_some_and(|loaded| loaded.requested.contains(name)) || whole.contains(name);

        if is_requested || (is_unread && is_wanted(name)) {
            Reading::Awaited
        } else if in_chunks.contains(name) {
            Reading::Resend
        } else if is_unread {
            Reading::Never
        } else {
            Reading::Done
        }
    }
}
