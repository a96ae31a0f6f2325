//! Shows in a sink's health the records that it has skipped because the log had lost them (invariant 11).
//!
//! The ranges are in the status topic, so they survive restarts and rebalances. They stay until a user acknowledges them.

use crate::health::{CauseKind, Health, HealthState};
use levada_bus::LostRecords;
use levada_connector_api::TopicPartition;

/// The maximum number of ranges that are named for one partition.
const NAMED: usize = 20;

/// Adds a cause for each partition in `lost`, which is sorted by partition and offset.
pub(super) fn report(lost: &[LostRecords], health: &mut Health) {
    for of_partition in lost.chunk_by(|a, b| a.partition == b.partition) {
        let Some(TopicPartition { topic, partition }) = of_partition.first().map(|lost| &lost.partition) else {
            continue;
        };
        health.causes.push(CauseKind::LostRecords.with(format!(
            "skipped offsets {} of topic {topic}, partition {partition}, whose records the log has lost; restore or write \
             them again if they are needed, then clear this warning with DELETE /v1/connectors/NAME/lost-records",
            offsets(of_partition)
        )));
        if matches!(health.state, HealthState::Healthy | HealthState::Starting) {
            health.state = HealthState::Degraded;
        }
    }
}

/// The offsets as text, with adjacent and overlapping ranges joined.
fn offsets(lost: &[LostRecords]) -> String {
    let mut ranges: Vec<(i64, i64)> = Vec::new();
    for lost in lost {
        match ranges.last_mut() {
            Some((_, to)) if lost.from <= *to => *to = lost.to.max(*to),
            _ => ranges.push((lost.from, lost.to)),
        }
    }
    let name = |&(from, to): &(i64, i64)| match to.saturating_sub(1) {
        last if last > from => format!("{from} to {last}"),
        _ => from.to_string(),
    };
    let mut names: Vec<String> = ranges.iter().take(NAMED).map(name).collect();
    names.extend((ranges.len() > NAMED).then(|| format!("and {} more ranges", ranges.len() - NAMED)));
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_the_offsets_of_each_partition_and_hides_no_worse_state() {
        let lost = [(0, 10, 20), (0, 15, 18), (0, 20, 25), (0, 40, 41), (1, 0, 2)].map(|(partition, from, to)| {
            LostRecords { partition: TopicPartition { topic: "t".into(), partition }, from, to }
        });
        for (state, expected) in
            [(HealthState::Healthy, HealthState::Degraded), (HealthState::Failed, HealthState::Failed)]
        {
            let mut health = Health { state, causes: Vec::new(), findings: Vec::new() };
            report(&lost, &mut health);
            assert_eq!((health.state, health.causes.len()), (expected, 2));
            assert!(health.causes[0].message.starts_with("skipped offsets 10 to 24, 40 of topic t, partition 0,"));
        }
    }
}
