//! The node's record of its crashes, and the decision to hold connectors. Pure.

use levada_connect::herder::VALIDATION_LABEL;
use levada_env::crash::FatalSignal;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A boot id, and the machine's count of OOM kills in that boot.
pub(super) type OomKills = (String, u64);

/// The state that one run leaves for the next.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct History {
    /// The crashes since a run last outlived the window or stopped gracefully.
    pub crashes: Vec<Crash>,
    /// The held connectors, with the reason.
    pub held: BTreeMap<String, String>,
    /// The last OOM kill count that the run saw while it was within the crash loop window.
    pub oom_kills: Option<OomKills>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Crash {
    pub cause: String,
    /// The connector whose thread caused it.
    pub connector: Option<String>,
}

impl History {
    /// The crash that ended the last run. Without evidence of a crash, the cause was `kill -9` or a power cut, and no
    /// connector is at fault.
    pub(super) fn last_crash(&self, signal: Option<FatalSignal>, oom_kills: Option<&OomKills>) -> Option<Crash> {
        match signal {
            // A validation caused this crash, so no stored connector would repeat it.
            Some(signal) if signal.label.as_deref() == Some(VALIDATION_LABEL) => None,
            Some(signal) => Some(Crash { cause: signal.name, connector: signal.label }),
            // The kernel does not report which process it killed. Assume an OOM kill if this process died without a
            // record, and the count has risen since the process last read it.
            None => {
                let (before, now) = (self.oom_kills.as_ref()?, oom_kills?);
                (now.0 == before.0 && now.1 > before.1)
                    .then(|| Crash { cause: "out of memory".into(), connector: None })
            }
        }
    }

    /// After `limit` crashes, holds the connectors that caused them. If no crash can be attributed to a connector,
    /// returns the reason to hold all connectors.
    pub(super) fn hold_suspects(&mut self, limit: usize) -> Option<String> {
        if self.crashes.len() < limit {
            return None;
        }
        let crashes = std::mem::take(&mut self.crashes);
        let causes: Vec<&str> = crashes.iter().map(|crash| crash.cause.as_str()).collect();
        let what = format!("the node crashed repeatedly soon after starting ({})", causes.join(", "));
        let suspects: Vec<&String> = crashes.iter().filter_map(|crash| crash.connector.as_ref()).collect();
        for name in &suspects {
            self.held.insert((*name).clone(), format!("{what}, in a thread of this connector"));
        }
        suspects.is_empty().then(|| format!("{what}, and any connector may be the cause"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn crash(connector: Option<&str>) -> Crash {
        Crash { cause: "SIGABRT".to_owned(), connector: connector.map(str::to_owned) }
    }

    #[test]
    fn only_a_fatal_signal_or_an_oom_kill_counts_as_a_crash() {
        let count = |boot: &str, kills| (boot.to_owned(), kills);
        let young = History { oom_kills: Some(count("a", 4)), ..History::default() };
        let abort = |label: &str| Some(FatalSignal { name: "SIGABRT".to_owned(), label: Some(label.to_owned()) });
        assert_eq!(young.last_crash(abort("orders"), None), Some(crash(Some("orders"))));
        assert_eq!(young.last_crash(None, Some(&count("a", 5))).unwrap().cause, "out of memory");
        assert_eq!(young.last_crash(None, Some(&count("a", 4))), None, "kill -9");
        assert_eq!(young.last_crash(None, Some(&count("b", 9))), None, "a power cut");
        assert_eq!(young.last_crash(abort(VALIDATION_LABEL), None), None);
        assert_eq!(History::default().last_crash(None, Some(&count("a", 5))), None, "a graceful stop");
    }

    #[test]
    fn holds_the_connector_that_crashed_or_else_all() {
        let mut history = History { crashes: vec![crash(None), crash(Some("orders"))], ..History::default() };
        assert_eq!((history.hold_suspects(3), history.held.len()), (None, 0));
        history.crashes.push(crash(None));
        assert_eq!(history.hold_suspects(3), None);
        assert!(history.held.keys().eq(["orders"]) && history.crashes.is_empty());
        history.crashes = vec![crash(None); 3];
        assert!(history.hold_suspects(3).unwrap().contains("any connector"));
    }
}
