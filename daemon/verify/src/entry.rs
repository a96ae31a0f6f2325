//! One observation of a key, and its encoding in spill files.

use serde::{Deserialize, Serialize};

/// The digest of a column that is not compared.
pub(crate) const IGNORED: u64 = 0;
/// The digest of a column whose value an event omits.
pub(crate) const UNCHANGED: u64 = 1;
/// The digest of null. Those of values are greater.
pub(crate) const NULL: u64 = 2;

const HEADER_BYTES: usize = 16 + 1 + 3 * 4;

/// Where a key was seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// In the scan of the source.
    Source,
    /// In the scan of the target.
    Target,
    /// In a topic, between the two barriers.
    Early,
    /// In a topic, after the second barrier.
    Late,
    /// An earlier round could not decide about it.
    Undecided,
    /// It differed in an earlier round.
    Suspect,
}

const ORIGINS: [Origin; 6] =
    [Origin::Source, Origin::Target, Origin::Early, Origin::Late, Origin::Undecided, Origin::Suspect];

/// An observation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry<'a> {
    /// The hash of the table and the key.
    pub hash: u128,
    pub origin: Origin,
    /// The index of the target table.
    pub table: usize,
    /// Eight bytes for each column. Empty for a deletion.
    pub digests: &'a [u8],
    /// A [`Detail`] as JSON. The first round stores none.
    pub detail: &'a [u8],
}

/// What a report or a repair needs to know about a row.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Detail {
    /// The target's key columns, followed by the other columns if values were requested.
    pub cells: Vec<Option<String>>,
    /// The index of the source table, and the row's key there.
    pub source: Option<(usize, Vec<String>)>,
}

impl Detail {
    pub(crate) fn decode(bytes: &[u8]) -> Self {
        serde_json::from_slice(bytes).unwrap_or_default()
    }
}

impl<'a> Entry<'a> {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.hash.to_le_bytes());
        out.push(self.origin as u8);
        for number in [self.table, self.digests.len(), self.detail.len()] {
            out.extend_from_slice(&(number as u32).to_le_bytes());
        }
        out.extend_from_slice(self.digests);
        out.extend_from_slice(self.detail);
    }

    /// The first entry of `bytes`, and its length.
    pub(crate) fn decode(bytes: &'a [u8]) -> Option<(Self, usize)> {
        let number = |at: usize| Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize);
        let (table, middle) = (number(17)?, HEADER_BYTES + number(21)?);
        let (end, origin) = (middle + number(25)?, *ORIGINS.get(usize::from(*bytes.get(16)?))?);
        let (digests, detail) = (bytes.get(HEADER_BYTES..middle)?, bytes.get(middle..end)?);
        Some((Self { hash: u128::from_le_bytes(*bytes.first_chunk()?), origin, table, digests, detail }, end))
    }
}
