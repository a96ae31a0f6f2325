//! Global transaction ids and their sets, in the servers' text and binary forms.

use crate::{
    flavor::Flavor,
    reader::{Malformed, Reader},
};
use bytes::BufMut as _;
use std::{collections::BTreeMap, fmt};
use uuid::Uuid;

const MAX_TAG_BYTES: usize = 32;
/// The first and the last byte of a binary set with tags are 1.
const TAGGED_FORMAT: u64 = 1 << 56 | 1;

/// The origin of a MySQL transaction.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Source {
    pub uuid: Uuid,
    /// Usually empty.
    pub tag: String,
}

/// The id of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Gtid {
    MySql { source: Source, number: u64 },
    MariaDb { domain: u32, server_id: u32, sequence: u64 },
}

/// A set of transactions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GtidSet {
    flavor: Flavor,
    /// MySQL: inclusive ranges in ascending order, which do not touch. No list is empty.
    ranges: BTreeMap<Source, Vec<(u64, u64)>>,
    /// MariaDB: the server id and the sequence number of each domain's last transaction.
    domains: BTreeMap<u32, (u32, u64)>,
}

/// A string that is not a GTID set.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{part:?} is not a GTID set of the form {form}")]
pub(crate) struct GtidError {
    part: String,
    form: &'static str,
}

impl Gtid {
    /// What `gtid.source.includes` is matched against: the UUID, or MariaDB's domain.
    pub(crate) fn source_text(&self) -> String {
        match self {
            Self::MySql { source, .. } => source.uuid.to_string(),
            Self::MariaDb { domain, .. } => domain.to_string(),
        }
    }
}

impl GtidSet {
    pub(crate) fn new(flavor: Flavor) -> Self {
        Self { flavor, ranges: BTreeMap::new(), domains: BTreeMap::new() }
    }

    pub(crate) fn parse(flavor: Flavor, text: &str) -> Result<Self, GtidError> {
        let mut set = Self::new(flavor);
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            let (parsed, form) = match flavor {
                Flavor::MySql => (set.parse_source(part), "UUID:1-5"),
                Flavor::MariaDb => (set.parse_domain(part), "DOMAIN-SERVER-SEQUENCE"),
            };
            parsed.ok_or_else(|| GtidError { part: part.chars().take(100).collect(), form })?;
        }
        Ok(set)
    }

    fn parse_source(&mut self, text: &str) -> Option<()> {
        let mut parts = text.split(':').map(str::trim);
        let mut source = Source { uuid: parts.next()?.parse().ok()?, tag: String::new() };
        for part in parts {
            if part.starts_with(|c: char| c.is_ascii_digit()) {
                let (first, last) = part.split_once('-').unwrap_or((part, part));
                self.add_checked(&source, first.parse().ok()?, last.parse().ok()?).ok()?;
            } else {
                source.tag = tag(part.as_bytes()).ok().filter(|tag| !tag.is_empty())?;
            }
        }
        Some(())
    }

    fn parse_domain(&mut self, text: &str) -> Option<()> {
        let (domain, rest) = text.split_once('-')?;
        let (server_id, sequence) = rest.split_once('-')?;
        self.advance(domain.parse().ok()?, (server_id.parse().ok()?, sequence.parse().ok()?));
        Some(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ranges.is_empty() && self.domains.is_empty()
    }

    /// Adds a transaction. In MariaDB it becomes the last of its domain, even if its number is lower.
    pub(crate) fn add(&mut self, gtid: &Gtid) {
        match gtid {
            Gtid::MySql { source, number } => self.add_range(source, *number, *number),
            Gtid::MariaDb { domain, server_id, sequence } => {
                self.domains.insert(*domain, (*server_id, *sequence));
            }
        }
    }

    /// MariaDB's server id is ignored, because it changes in a failover.
    pub(crate) fn contains(&self, gtid: &Gtid) -> bool {
        match gtid {
            Gtid::MySql { source, number } => self.covers(source, (*number, *number)),
            Gtid::MariaDb { domain, sequence, .. } => self.has_reached(*domain, *sequence),
        }
    }

    /// Whether a transaction of MariaDB comes from the same server as the last one of its domain.
    pub(crate) fn has_same_server(&self, gtid: &Gtid) -> bool {
        matches!(gtid, Gtid::MariaDb { domain, server_id, .. }
            if self.domains.get(domain).is_some_and(|(last, _)| last == server_id))
    }

    pub(crate) fn contains_all(&self, other: &Self) -> bool {
        other.ranges.iter().all(|(source, ranges)| ranges.iter().all(|range| self.covers(source, *range)))
            && other.domains.iter().all(|(domain, (_, sequence))| self.has_reached(*domain, *sequence))
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        for (source, ranges) in &other.ranges {
            for (first, last) in ranges {
                self.add_range(source, *first, *last);
            }
        }
        for (domain, last) in &other.domains {
            self.advance(*domain, *last);
        }
    }

    /// Keeps the sources whose UUID or domain passes the test.
    pub(crate) fn retain_sources(&mut self, mut keep: impl FnMut(&str) -> bool) {
        self.ranges.retain(|source, _| keep(&source.uuid.to_string()));
        self.domains.retain(|domain, _| keep(&domain.to_string()));
    }

    fn has_reached(&self, domain: u32, sequence: u64) -> bool {
        self.domains.get(&domain).is_some_and(|(_, last)| *last >= sequence)
    }

    fn advance(&mut self, domain: u32, last: (u32, u64)) {
        if !self.has_reached(domain, last.1) {
            self.domains.insert(domain, last);
        }
    }

    fn covers(&self, source: &Source, (first, last): (u64, u64)) -> bool {
        let Some(ranges) = self.ranges.get(source) else { return false };
        ranges.get(ranges.partition_point(|range| range.1 < last)).is_some_and(|range| range.0 <= first)
    }

    fn add_checked(&mut self, source: &Source, first: u64, last: u64) -> Result<(), Malformed> {
        if first == 0 || first > last || i64::try_from(last).is_err() {
            return Err(Malformed);
        }
        self.add_range(source, first, last);
        Ok(())
    }

    fn add_range(&mut self, source: &Source, first: u64, last: u64) {
        let Some(ranges) = self.ranges.get_mut(source) else {
            self.ranges.insert(source.clone(), vec![(first, last)]);
            return;
        };
        let start = ranges.partition_point(|range| range.1.saturating_add(1) < first);
        let end = ranges.partition_point(|range| range.0 <= last.saturating_add(1));
        let joined = ranges[start..end].iter().fold((first, last), |all, one| (all.0.min(one.0), all.1.max(one.1)));
        ranges.splice(start..end, [joined]);
    }

    /// MySQL's binary form. Servers before 8.3 accept it only without tags.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let has_tags = self.ranges.keys().any(|source| !source.tag.is_empty());
        let count = self.ranges.len() as u64;
        let mut out = Vec::new();
        out.put_u64_le(if has_tags { TAGGED_FORMAT | count << 8 } else { count });
        for (source, ranges) in &self.ranges {
            out.put_slice(source.uuid.as_bytes());
            if has_tags {
                out.put_u8((source.tag.len() as u8) << 1);
                out.put_slice(source.tag.as_bytes());
            }
            out.put_u64_le(ranges.len() as u64);
            for (first, last) in ranges {
                out.put_u64_le(*first);
                out.put_u64_le(last.saturating_add(1));
            }
        }
        out
    }

    /// The inverse of [`Self::encode`].
    pub(super) fn decode(mut reader: Reader<'_>) -> Result<Self, Malformed> {
        let header = reader.u64()?;
        let has_tags = header >> 56 == 1;
        let mut set = Self::new(Flavor::MySql);
        for _ in 0..if has_tags { header << 8 >> 16 } else { header } {
            let mut source = Source { uuid: Uuid::from_bytes(reader.array()?), tag: String::new() };
            if has_tags {
                source.tag = read_tag(&mut reader)?;
            }
            for _ in 0..reader.u64()? {
                set.add_checked(&source, reader.u64()?, reader.u64()?.wrapping_sub(1))?;
            }
        }
        Ok(set)
    }
}

/// A tag after its length, which is a variable-length integer of one byte.
pub(super) fn read_tag(reader: &mut Reader<'_>) -> Result<String, Malformed> {
    let length = reader.u8()? >> 1;
    tag(reader.take(length.into())?)
}

fn tag(bytes: &[u8]) -> Result<String, Malformed> {
    if bytes.len() > MAX_TAG_BYTES || !bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_') {
        return Err(Malformed);
    }
    Ok(String::from_utf8_lossy(bytes).to_ascii_lowercase())
}

impl fmt::Display for Gtid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MySql { source, number } if source.tag.is_empty() => write!(f, "{}:{number}", source.uuid),
            Self::MySql { source, number } => write!(f, "{}:{}:{number}", source.uuid, source.tag),
            Self::MariaDb { domain, server_id, sequence } => write!(f, "{domain}-{server_id}-{sequence}"),
        }
    }
}

impl fmt::Display for GtidSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mut separator, mut previous) = ("", None);
        for (Source { uuid, tag }, ranges) in &self.ranges {
            if previous.replace(uuid) != Some(uuid) {
                write!(f, "{}{uuid}", std::mem::replace(&mut separator, ","))?;
            }
            if !tag.is_empty() {
                write!(f, ":{tag}")?;
            }
            for (first, last) in ranges {
                if first == last { write!(f, ":{first}") } else { write!(f, ":{first}-{last}") }?;
            }
        }
        for (domain, (server_id, sequence)) in &self.domains {
            write!(f, "{}{domain}-{server_id}-{sequence}", std::mem::replace(&mut separator, ","))?;
        }
        Ok(())
    }
}
