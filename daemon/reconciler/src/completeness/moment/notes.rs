//! Says which tables hold the catalog or fail in it, and who has to act.
//!
//! The cause has a problem of its own, with its command. Alerts show these notes, so they quote no error and no row.

use super::{
    fit::Wait,
    hold::{Decision, Laggard, Service},
};
use crate::planning::NeedsUser;
use levada_connector_api::{Diagnostic, Remedy};
use levada_status::standing::Reason;
use levada_table_sync::kinds::{CATALOG_HELD, TABLE_NOT_SERVED};
use std::cmp::Reverse;

/// The most tables that get a note because they are not served.
const NAMED_TABLES: usize = 20;

impl Decision {
    /// The notes of the `sink` whose tables come from `source`.
    pub fn notes(&self, source: &str, sink: &str) -> Vec<Diagnostic> {
        // Every restart holds the catalog until the next moment.
        let holding = by_urgency(self.holding.iter().filter(|table| self.is_long || table.wait > Wait::Moment));
        let held = holding.first().map(|first| (CATALOG_HELD, *first, self.describe_hold(first)));

        let unserved = by_urgency(self.failing.iter().chain(&self.unlisted));
        let failed = unserved.into_iter().take(NAMED_TABLES).map(|table| {
            let text = format!("the catalog does not serve table {}, because {}", table.table, cause(table));
            let mut text = format!("{text}; {}", actor(table));
            if matches!(table.service, Some(Service::Served | Service::Failing)) {
                text.extend([". The warehouse ", sink, "@stale serves its last whole version"]);
            }
            (TABLE_NOT_SERVED, table, text)
        });

        let note = |(kind, table, text): (_, &Laggard, String)| {
            let mut note = Diagnostic::note(text).with_kind(kind).with_table(&table.table);
            if table.wait >= Wait::User {
                note.remedies.push(Remedy::levada("For the cause and its remedy, run", "why", &[source], &[]));
            }
            note
        };
        held.into_iter().chain(failed).map(note).collect()
    }

    /// A hold concerns the whole catalog, so it has one note. That names the `first` of its tables by urgency.
    fn describe_hold(&self, first: &Laggard) -> String {
        let subject = match self.holding.len() {
            1 => format!(" for table {}", first.table),
            count => format!(", while {count} tables cannot show a later one. Table {} waits", first.table),
        };
        let text = format!(
            "the catalog holds all tables at an earlier moment{subject}, because {}; {}",
            cause(first),
            actor(first)
        );

        match self.holding.iter().filter(|table| awaits_user(table)).count() {
            0 | 1 => text,
            count => format!("{text}. In all, {count} tables wait for a user"),
        }
    }

    /// The note of a sink that has committed rows for a long time without reaching a moment.
    pub fn stall_note(sink: &str) -> Diagnostic {
        let text = "the catalog holds all tables at an earlier moment, because the sink has reached no later one for half an \
                    hour, as inside a large transaction or behind a backlog";
        let remedy = Remedy::levada("To see that moment, run", "freshness", &[sink], &["--moment"]);
        Diagnostic::note(text).with_kind(CATALOG_HELD).with_remedy(remedy)
    }
}

fn by_urgency<'a>(tables: impl Iterator<Item = &'a Laggard>) -> Vec<&'a Laggard> {
    let mut tables: Vec<_> = tables.collect();
    tables.sort_by_key(|table| Reverse((awaits_user(table), table.wait)));
    tables
}

/// A cause in the source outranks a user as what a table waits for, but it still needs that user.
fn awaits_user(table: &Laggard) -> bool {
    table.needs_user.is_some() || table.wait == Wait::User || table.reason == Reason::StoppedForUser
}

fn cause(table: &Laggard) -> &'static str {
    if table.service == Some(Service::Hidden) {
        "it has rows from before a new mask or row filter"
    } else if table.wait == Wait::Source {
        "its source may have missed changes, as after a lost slot, a failover or a restore"
    } else {
        table.reason.explanation()
    }
}

fn actor(table: &Laggard) -> String {
    let owner = |consumer: &str, name: &str| {
        format!("the owner of {consumer} {name} has to agree to its repair, which sends the table's rows there too")
    };

    match (&table.needs_user, table.wait) {
        (Some(NeedsUser::ConsumerGroup(group)), _) => owner("consumer group", group),
        (Some(NeedsUser::Application { name, .. }), _) => owner("application", name),
        (Some(NeedsUser::Sink(sink) | NeedsUser::ManualSink(sink)), _) => owner("sink", sink),
        (Some(_), _) => "the pipeline's operator has to decide on its repair".to_owned(),
        (None, Wait::Source) if table.reason == Reason::Stopped => {
            "the pipeline's operator has to let the source continue, unless it does so by itself".to_owned()
        }
        (None, _) if awaits_user(table) => "the pipeline's operator has to correct that".to_owned(),
        (None, _) => "nobody has to act unless that lasts".to_owned(),
    }
}
