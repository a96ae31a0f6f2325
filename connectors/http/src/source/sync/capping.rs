//! Notices a list that has a fixed number of places, such as a feed of the latest 20 records. Pure.
//!
//! A record that such a list no longer shows still exists. It is always pushed out at one end, by a record that takes
//! its place. A deletion seldom looks like that, because it shortens the list or happens in its middle.

use serde::{Deserialize, Serialize};

/// What a whole pass has shown of the list's extent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Extent {
    pub records: u64,
    /// The key hashes of the first and the last record. `None` if the API has shown that nothing is left out.
    pub ends: Option<[i64; 2]>,
}

/// What is remembered from pass to pass. It is a stored format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Capping {
    previous: Extent,
    /// The length of the list when it pushed out a record that is still missing.
    cap: Option<u64>,
}

impl Capping {
    /// Notes a whole pass that lacks `missing` records. `is_missing` says whether a key hash is that of one of them.
    pub(super) fn note(&mut self, extent: Extent, missing: u64, is_missing: impl Fn(i64) -> bool) {
        let previous = std::mem::replace(&mut self.previous, extent);

        // A list that grows beyond the supposed cap has none.
        self.cap.take_if(|cap| missing == 0 || extent.records > *cap);

        let has_lost_end = previous.ends.into_iter().flatten().any(is_missing);
        if has_lost_end && extent.ends.is_some() && extent.records >= previous.records {
            self.cap = self.cap.max(Some(extent.records));
        }
    }

    /// Whether the missing records may only have been pushed out.
    pub(super) fn is_suspected(&self) -> bool {
        self.cap.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn only_a_record_that_is_pushed_out_at_an_end_suggests_a_cap() {
        let histories: [(&[&[i64]], bool); 8] = [
            (&[&[3, 2, 1], &[4, 3, 2]], true),
            (&[&[1, 2, 3], &[2, 3, 4], &[2, 3, 4]], true),
            (&[&[2, 1], &[4, 3, 2]], true),
            (&[&[3, 2, 1], &[4, 3, 2], &[4, 3]], true),
            (&[&[3, 2, 1], &[4, 3, 2], &[5, 4, 3, 2]], false),
            (&[&[3, 2, 1], &[4, 3, 2], &[4, 3, 2, 1]], false),
            (&[&[3, 2, 1], &[4, 3, 1]], false),
            (&[&[3, 2, 1], &[3, 2], &[4, 3, 2]], false),
        ];

        for (passes, expected) in histories {
            let mut capping = Capping::default();
            let mut known = BTreeSet::<i64>::new();
            for list in passes {
                known.extend(*list);
                let extent = Extent { records: list.len() as u64, ends: Some([list[0], list[list.len() - 1]]) };
                capping.note(extent, (known.len() - list.len()) as u64, |key| !list.contains(&key));
            }
            assert_eq!(capping.is_suspected(), expected, "{passes:?}");
        }
    }
}
