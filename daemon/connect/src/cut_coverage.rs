//! Decides which cuts may cover a topic, by its name (invariant 19). Pure.
//!
//! Other clients can write under a source's prefix too. The cuts do not list their topics.

use std::collections::BTreeMap;

/// A source on a sink's cluster.
#[derive(Default)]
pub(crate) struct Feeder {
    /// What begins its topics, if it has a prefix.
    pub namespace: Option<String>,
    /// The topic of its cuts, if it is a change log that has them.
    pub cuts: Option<String>,
    pub is_stopped: bool,
}

/// The cuts of the change logs on one cluster.
#[derive(Default)]
pub struct CutCoverage {
    /// The topic of the cuts, by what begins the topics of a source.
    namespaces: BTreeMap<String, Option<String>>,
}

impl CutCoverage {
    pub(crate) fn of(sources: &[Feeder]) -> Self {
        let (with_cuts, others): (Vec<_>, Vec<_>) = sources.iter().partition(|source| source.cuts.is_some());

        // Of two sources with one prefix, that with cuts counts. If both write cuts, those describe neither.
        let mut coverage = Self::default();
        for source in others.iter().chain(&with_cuts) {
            let writers = with_cuts.iter().filter(|other| other.cuts == source.cuts && !other.is_stopped);
            let cuts = source.cuts.clone().filter(|_| writers.count() <= 1);
            coverage.namespaces.extend(source.namespace.clone().map(|namespace| (namespace, cuts)));
        }
        coverage
    }

    /// Whether no topic has cuts.
    pub(crate) fn is_empty(&self) -> bool {
        self.namespaces.values().all(Option::is_none)
    }

    /// The topic of the cuts that cover a topic. One source's prefix may begin with another's, so the longest counts.
    pub(crate) fn cuts_of(&self, topic: &str) -> Option<&String> {
        let (_, cuts) = self.namespaces.iter().rfind(|(namespace, _)| topic.starts_with(*namespace))?;
        cuts.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(has_cuts: bool, is_stopped: bool) -> Feeder {
        Feeder { namespace: Some("shop.".to_owned()), cuts: has_cuts.then(|| "cuts".to_owned()), is_stopped }
    }

    #[test]
    fn cuts_cover_a_prefix_unless_two_sources_write_them() {
        for (case, other, is_covered) in [
            ("one prefix", source(false, false), true),
            ("one topic of cuts", source(true, false), false),
            ("a predecessor with cuts", source(true, true), true),
        ] {
            let coverage = CutCoverage::of(&[source(true, false), other]);

            assert_eq!(coverage.cuts_of("shop.a").is_some(), is_covered, "{case}");
        }
    }
}
