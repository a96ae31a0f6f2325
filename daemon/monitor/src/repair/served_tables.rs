//! Derives which of a source's tables the catalog lists in one sink, and the verdict on a moment (invariant 24). Pure.

use levada_connect::store::{FailingTable, ServedMoments, ServedTable, StepStatus};
use levada_reconciler::{CopyFreshness, Decision, Fit, Service, TableFit};
use levada_status::standing::{Reason, TableStanding};
use levada_table_sync::TableRecord;
use std::collections::{BTreeMap, BTreeSet};

/// What shows that a table has had all its rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Proof {
    /// The sink has no moments. It has these tables, by their topic keys, each with whether it has been whole.
    Standings(BTreeMap<String, bool>),
    /// It has moments. `None` until this worker has judged the served one.
    Moment(Option<Shown>),
}

/// The judgement of the served moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Shown {
    pub snapshot_ms: i64,
    /// The version of the source's tables that was read before it.
    pub version: u64,
    /// Whether it can serve each table, by topic.
    pub tables: BTreeMap<String, bool>,
}

impl Shown {
    /// The [`kept`] tables were not judged, so they only stay listed as they are.
    pub(super) fn new(snapshot_ms: i64, version: u64, fits: &[TableFit], kept: BTreeSet<String>) -> Self {
        let judged = fits.iter().map(|table| (table.topic.clone(), table.fit.is_servable()));
        let tables = judged.chain(kept.into_iter().map(|topic| (topic, false))).collect();

        Self { snapshot_ms, version, tables }
    }
}

impl Proof {
    /// That of a sink without moments.
    pub(super) fn of_standings(copies: &[CopyFreshness]) -> Self {
        let has_ended = |copy: &&CopyFreshness| {
            [Reason::Removed, Reason::Dropped].iter().any(|it| copy.standing.reasons.contains(it))
        };

        let captured = copies.iter().filter(|copy| !has_ended(copy));
        Self::Standings(captured.map(|copy| (copy.topic_key.clone(), has_had_all_rows(&copy.standing))).collect())
    }
}

/// Some tables are never known to be complete, although nothing is missing from their first read.
fn has_had_all_rows(standing: &TableStanding) -> bool {
    let is_later = |reason: &Reason| matches!(reason, Reason::Changed | Reason::EmptyTopic | Reason::Cascade);
    standing.complete_until_ms.is_some() || (!standing.reasons.is_empty() && standing.reasons.iter().all(is_later))
}

/// What the entries of one sink follow from.
pub(super) struct Lister<'a> {
    pub proof: &'a Proof,
    pub is_mirror: bool,
    /// The present version of the source's tables.
    pub version: u64,
    /// The time of the served moment, if there is one.
    pub served_ms: Option<i64>,
    pub now_ms: i64,
}

impl Lister<'_> {
    /// The entry of a table, or `None` if it is not listed. `fresh` has its names, and `known` is its stored entry.
    pub(super) fn entry(
        &self,
        record: &TableRecord,
        fresh: ServedTable,
        known: Option<&ServedTable>,
    ) -> Option<ServedTable> {
        let found_ms = match self.proof {
            Proof::Standings(_) if record.is_gone => return None,
            Proof::Standings(tables) => tables.get(&record.topic_key(self.is_mirror))?.then_some(self.now_ms),
            Proof::Moment(_) if record.is_deselected() => return None,
            Proof::Moment(None) => None,
            // A dropped table stays for as long as the served moment has it. An outdated judgement may predate a mask.
            Proof::Moment(Some(shown)) => {
                let is_servable = *shown.tables.get(&fresh.topic)?;
                (is_servable && (known.is_none() || shown.version == self.version)).then_some(shown.snapshot_ms)
            }
        };

        let whole_ms = known.map(|known| known.whole_ms).into_iter().chain(found_ms).min()?;
        let hiding_revision = known.map_or(0, |known| known.hiding_revision);
        Some(self.hiding(record, ServedTable { whole_ms, hiding_revision, ..fresh }))
    }

    /// Withdraws the snapshots from before a new mask or row filter, until a judgement shows the table again (invariant 16).
    fn hiding(&self, record: &TableRecord, table: ServedTable) -> ServedTable {
        let revision = record.last_hiding();
        let Some(served_ms) = self.served_ms.filter(|_| revision > table.hiding_revision) else { return table };

        // A revision is the time of its scan. The repair of an earlier release's rule may have ended long ago.
        let hidden_ms = if record.has_exposed_rows { revision.max(served_ms + 1) } else { revision };
        ServedTable { whole_ms: table.whole_ms.max(hidden_ms), hiding_revision: revision, ..table }
    }
}

/// What the catalog does with each of the `listed` tables now, by topic.
pub(super) fn services<'a>(
    served: &ServedMoments,
    listed: impl Iterator<Item = &'a ServedTable>,
) -> BTreeMap<String, Service> {
    let service = |table: &ServedTable| {
        let Some(verdict) = served.verdicts.last() else { return Service::Served };

        let failing = verdict.failing.get(&table.topic);
        let time_ms = failing.map_or(served.last.snapshot_time_ms, |failing| failing.whole_ms);
        if table.is_hidden_at(time_ms) {
            Service::Hidden
        } else if failing.is_some() || time_ms < table.whole_ms {
            Service::Failing
        } else {
            Service::Served
        }
    };
    listed.map(|table| (table.topic.clone(), service(table))).collect()
}

/// The `listed` tables that the served moment still has, although they are `gone` by now. All are given by their topics.
pub(super) fn kept(
    served: &ServedMoments,
    listed: &BTreeMap<String, Service>,
    fits: &[TableFit],
    gone: &BTreeSet<String>,
) -> BTreeSet<String> {
    let captured: BTreeSet<_> = fits.iter().map(|table| &table.topic).collect();
    let has_ended = |topic: &str| served.verdicts.last().and_then(|last| last.reason(topic)) == Some(Reason::Dropped);

    let is_kept = |topic: &&String| listed.contains_key(*topic) && !captured.contains(topic) && !has_ended(topic);
    gone.iter().filter(is_kept).cloned().collect()
}

/// The verdict on a moment that a `decision` lets follow those that are `served`.
pub(super) fn verdict(
    served: &ServedMoments,
    listed: &BTreeMap<String, Service>,
    fits: &[TableFit],
    kept: &BTreeSet<String>,
    decision: &Decision,
    now_ms: i64,
) -> StepStatus {
    let mut verdict = StepStatus::default();

    // Nothing is known of a gone table but its last verdict.
    if let Some(last) = served.verdicts.last() {
        for topic in kept {
            verdict.out_of_step.extend(last.out_of_step.get(topic).map(|reason| (topic.clone(), *reason)));
            verdict.failing.extend(last.failing.get(topic).map(|failing| (topic.clone(), *failing)));
            verdict.withheld.extend(last.withheld.get(topic).map(|columns| (topic.clone(), columns.clone())));
        }
    }

    // Readers must not get a dropped table at later moments, although it leaves the list only afterwards.
    let present: BTreeSet<_> = fits.iter().map(|table| &table.topic).chain(kept).collect();
    let dropped = listed.keys().filter(|topic| !present.contains(topic)).map(|topic| (topic, Reason::Dropped));

    for (topic, reason) in decision.failing.iter().map(|table| (&table.topic, table.reason)).chain(dropped) {
        let known = served.verdicts.last().and_then(|last| last.failing.get(topic)).copied();
        let first = FailingTable { whole_ms: served.last.snapshot_time_ms, since_ms: now_ms };

        verdict.failing.insert(topic.clone(), known.unwrap_or(first));
        verdict.out_of_step.insert(topic.clone(), reason);
    }

    // An unlisted table that fits is listed next. One that lags at the served moment stays as it was.
    for TableFit { topic, fit, .. } in fits {
        match fit {
            Fit::Whole => {}
            Fit::Without(columns) => _ = verdict.withheld.insert(topic.clone(), columns.clone()),
            Fit::Cascading => _ = verdict.out_of_step.insert(topic.clone(), Reason::Cascade),
            Fit::Lagging(..) => {
                let known = served.verdicts.last().and_then(|last| last.withheld.get(topic));
                verdict.withheld.extend(known.map(|columns| (topic.clone(), columns.clone())));
            }
        }
    }
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_table_sync::change::{Certainty, Change, ChangeSubject};

    /// The time from which a table is served, if the judgement of the moment at 50 has this `version` and this result.
    fn whole_ms(record: &TableRecord, known: Option<&ServedTable>, version: u64, fits: Option<bool>) -> Option<i64> {
        let tables = fits.map(|fits| (String::new(), fits)).into_iter().collect();
        let proof = Proof::Moment(Some(Shown { snapshot_ms: 50, version, tables }));

        let lister = Lister { proof: &proof, is_mirror: false, version: 2, served_ms: Some(50), now_ms: 99 };
        lister.entry(record, ServedTable::default(), known).map(|table| table.whole_ms)
    }

    fn with_change(subject: ChangeSubject) -> TableRecord {
        let change = Change { revision: 40, ..Change::new(Certainty::Likely, subject, "") };
        TableRecord { changes: vec![change], ..TableRecord::default() }
    }

    #[test]
    fn a_table_is_listed_from_a_moment_that_shows_it_until_one_lacks_it() {
        let record = TableRecord::default();
        assert_eq!([Some(false), Some(true)].map(|fits| whole_ms(&record, None, 2, fits)), [None, Some(50)]);

        let known = ServedTable { whole_ms: 10, ..ServedTable::default() };
        let dropped = TableRecord { is_gone: true, ..with_change(ChangeSubject::Gone) };
        assert_eq!([Some(true), None].map(|fits| whole_ms(&dropped, Some(&known), 1, fits)), [Some(10), None]);

        let excluded = TableRecord { is_gone: true, ..TableRecord::default() };
        assert_eq!(whole_ms(&excluded, Some(&known), 1, Some(true)), None);
    }

    #[test]
    fn the_served_moment_keeps_its_gone_tables_as_they_were() {
        let topics = ["sound", "stopped", "ended"].map(str::to_owned);
        let listed: BTreeMap<_, _> = topics.iter().map(|topic| (topic.clone(), Service::Served)).collect();

        let mut last = StepStatus::default();
        for (topic, reason) in [("stopped", Reason::Stopped), ("ended", Reason::Dropped)] {
            last.out_of_step.insert(topic.to_owned(), reason);
            last.failing.insert(topic.to_owned(), FailingTable::default());
        }
        let served = ServedMoments { verdicts: vec![last.clone()], ..ServedMoments::default() };

        let kept = kept(&served, &listed, &[], &topics.into());
        assert_eq!(verdict(&served, &listed, &[], &kept, &Decision::default(), 99), last);
        assert_eq!(Shown::new(50, 1, &[], kept).tables.into_keys().collect::<Vec<_>>(), ["sound", "stopped"]);

        let later = verdict(&served, &listed, &[], &BTreeSet::new(), &Decision::default(), 99);
        assert_eq!(later.reason("sound"), Some(Reason::Dropped));
    }

    #[test]
    fn a_new_mask_withdraws_the_served_moment_until_a_later_judgement_shows_the_table() {
        let masked = TableRecord { has_exposed_rows: true, ..with_change(ChangeSubject::RemaskedColumn("c".into())) };
        let known = ServedTable { whole_ms: 10, ..ServedTable::default() };
        assert_eq!(whole_ms(&masked, Some(&known), 1, Some(true)), Some(51));

        let hidden = ServedTable { whole_ms: 51, hiding_revision: 40, ..ServedTable::default() };
        assert_eq!([1, 2].map(|version| whole_ms(&masked, Some(&hidden), version, Some(true))), [Some(51), Some(50)]);
    }
}
