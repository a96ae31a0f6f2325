//! Orders the changes of several nodes through the topic itself, so that no id and no version is given out twice.
//!
//! A node reads the topic to its end, decides, and appends a proposal: the records of the change, and the offset at
//! which the node expects the proposal to land. The proposal is accepted if it lands there, because then the node has
//! seen every earlier record. Otherwise the node decides again. After an accepted proposal the node appends the records
//! themselves and a completion mark. No node proposes before that mark. If the node dies, another node appends the
//! records and the mark.
//!
//! Proposals and marks have the key `NOOP`, whose records Confluent's registry skips and compaction removes.

use crate::Record;
use serde_json::{Value as Json, json};

const KEY: &[u8] = br#"{"keytype":"NOOP","magic":0}"#;

/// A change that a node wants to make.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// The end offset (exclusive) of the topic when the node decided.
    pub offset: i64,
    /// The records of the change.
    pub records: Vec<Record>,
}

impl Proposal {
    /// The record that proposes the change.
    pub fn record(&self) -> Record {
        let parse = |bytes: &[u8]| serde_json::from_slice::<Json>(bytes).unwrap_or_default();
        let pair = |record: &Record| json!([parse(&record.key), record.value.as_deref().map(parse)]);
        noop(&json!({ "proposed": self.offset, "records": self.records.iter().map(pair).collect::<Json>() }))
    }

    /// What to append once the proposal is accepted.
    pub fn completion(&self) -> Vec<Record> {
        self.records.iter().cloned().chain([noop(&json!({ "completed": self.offset }))]).collect()
    }

    /// Applies the next record of the topic. `open` is the accepted proposal that is not yet complete.
    pub fn follow(open: &mut Option<Self>, offset: i64, key: &[u8], value: Option<&[u8]>) {
        let Some(Ok(value)) = value.filter(|_| key == KEY).map(serde_json::from_slice::<Json>) else { return };
        if value["proposed"] == offset {
            let record =
                |pair: &Json| Record::new(pair[0].clone(), Some(pair[1].clone()).filter(|value| !value.is_null()));
            *open =
                Some(Self { offset, records: value["records"].as_array().into_iter().flatten().map(record).collect() });
        } else if let Some(completed) = value["completed"].as_i64() {
            open.take_if(|proposal| proposal.offset <= completed);
        }
    }
}

fn noop(value: &Json) -> Record {
    Record { key: KEY.to_vec(), value: Some(value.to_string().into_bytes()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_proposal_at_its_own_offset_is_accepted_and_only_its_mark_completes_it() {
        let proposal = |offset, subject| Proposal {
            offset,
            records: vec![Record::delete_subject(subject, 1), Record::no_schema(subject, 1)],
        };
        let (earlier, first, second) = (proposal(1, "a"), proposal(5, "b"), proposal(5, "c"));
        let mut open = None;
        let log = [vec![first.record(), second.record()], earlier.completion(), first.completion()].concat();
        for (offset, record) in (5..).zip(&log) {
            Proposal::follow(&mut open, offset, &record.key, record.value.as_deref());
            assert_eq!(open.as_ref(), (Some(record) != log.last()).then_some(&first));
        }
    }
}
