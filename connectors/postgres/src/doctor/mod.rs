//! What must be set up before anything can be captured: looked at all at once, each finding with its key and the SQL.
//!
//! Asked by validation (through a rule of the connector's definition) and by the task at its start. `facts` asks the
//! server, `judge` is pure.

mod access;
mod defaults;
mod facts;
mod masks;
mod partitions;
mod rules;

pub(crate) use facts::{Facts, TableFacts};
pub(crate) use masks::ineffective_masks;
pub(crate) use rules::{judge, shared_topic, too_many};

use crate::{
    catalog::Holder,
    config::SourceConfig,
    error::{Error, Result},
    filter::Filters,
    net::{Credentials, Dialer, LEVADA, Replication, Sql, connect},
};
use levada_connector_api::{Config, ConnectorConfig, config::KeyError};
use std::time::Duration;

/// Longest time that validation waits for the server.
const PATIENCE: Duration = Duration::from_secs(20);

/// Looks at who reads the slot, and the time between: the server notices late that a session has ended.
const LOOKS: u32 = 10;
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// How bad a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Weight {
    /// Nothing can be captured until somebody mends it.
    Error,
    /// The same, but it may pass by itself.
    Passing,
    /// The same, but it is the server's objects that do not fit: the connector is made, and its task fails until they do.
    Unfit,
    /// It works, and changes of captured tables do not come: the connector's health says so.
    Missing,
    /// It works, but perhaps not as it is meant.
    Warning,
    /// It works, and something could be better; nobody is told who does not ask.
    Advice,
}

impl Weight {
    /// Whether nothing can be captured.
    pub(crate) fn hinders(self) -> bool {
        matches!(self, Self::Error | Self::Passing | Self::Unfit)
    }

    /// Whether the configuration is refused.
    fn refuses(self) -> bool {
        self.hinders() && self != Self::Unfit
    }
}

/// Something that is not as it should be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    /// Key that it is about.
    pub key: &'static str,
    /// How bad it is.
    pub weight: Weight,
    /// What it is, and the mend.
    pub text: String,
}

/// Errors of a configuration that is right for itself: what its server lacks.
pub(crate) fn check(config: &Config) -> Vec<KeyError> {
    found(config, Weight::refuses)
}

/// What is no error: it works, but perhaps not as it is meant.
pub(crate) fn advice(config: &Config) -> Vec<KeyError> {
    found(config, |weight| !weight.refuses())
}

fn found(config: &Config, which: impl Fn(Weight) -> bool) -> Vec<KeyError> {
    // What is wrong with the configuration alone is told by its own rules.
    let Ok(typed) = SourceConfig::parse(config) else { return Vec::new() };
    let findings = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => {
            let findings = runtime.block_on(async { tokio::time::timeout(PATIENCE, examine(&typed, config)).await });
            runtime.shutdown_timeout(Duration::from_millis(100));
            findings.unwrap_or_else(|_| {
                let text = format!("the server did not respond within {} seconds", PATIENCE.as_secs());
                vec![Finding { key: "database.hostname", weight: Weight::Passing, text }]
            })
        }
        Err(error) => {
            let text = format!("the server can't be queried: {error}");
            vec![Finding { key: "database.hostname", weight: Weight::Passing, text }]
        }
    };
    let findings = findings.into_iter().filter(|finding| which(finding.weight));
    findings.map(|finding| KeyError { key: finding.key.to_owned(), message: finding.text }).collect()
}

/// Connects and looks; `raw` has the keys that are the worker's too.
async fn examine(config: &SourceConfig, raw: &Config) -> Vec<Finding> {
    let looked = async {
        let login = Credentials::of(&config.connection);
        let dialer = Dialer::new(&config.connection)?;
        let sql = connect(config, &dialer, &login).await?;
        let filters = Filters::new(&config.capture);
        let facts = Facts::ask(&sql, config, &filters).await?;
        let mut findings = judge(config, &facts);
        findings.extend(ineffective_masks(&sql, config, raw, &facts).await?);
        findings.extend(defaults::look(&sql, &filters, raw).await?);
        if let Some(own) = raw.get("name").filter(|_| config.snapshot.streams())
            && let Some(holder) = holder(&sql, &config.streaming.slot_name, own).await?
        {
            findings.push(Finding { key: "slot.name", weight: Weight::Passing, text: in_use(config, &holder) });
        }
        // Whether a replication session is let in is only known by opening one.
        if !findings.iter().any(|finding| finding.weight.hinders())
            && let Err(error) = Replication::connect(&dialer, &login, LEVADA).await
        {
            findings.push(access::finding(&error));
        }
        Ok::<_, Error>(findings)
    };
    looked.await.unwrap_or_else(|error| vec![access::finding(&error)])
}

/// Who else reads the slot; a session that ends just now is none.
async fn holder(sql: &Sql, slot: &str, own: &str) -> Result<Option<Holder>> {
    let mut holder = None;
    for _ in 0..LOOKS {
        holder = Holder::of(sql, slot).await?.filter(|holder| !holder.may_be(own));
        if holder.is_none() {
            break;
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
    Ok(holder)
}

/// What is told of a slot that somebody else reads.
pub(crate) fn in_use(config: &SourceConfig, holder: &Holder) -> String {
    let name = &config.streaming.slot_name;
    format!(
        "replication slot {name} is in use by {holder}, and a slot has one reader: give this connector a slot.name of its own, \
         or stop the other one first"
    )
}

/// The failure of a task that can't begin; none when nothing that hinders was found.
pub(crate) fn failure(findings: &[Finding]) -> Result<()> {
    let bad: Vec<_> = findings.iter().filter(|finding| finding.weight.hinders()).collect();
    let text = match bad.as_slice() {
        [] => return Ok(()),
        [one] => format!("{}: {}", one.key, one.text),
        several => {
            let lines: Vec<_> = several.iter().map(|finding| format!("- {}: {}", finding.key, finding.text)).collect();
            format!("{} things must be set up first:\n{}", several.len(), lines.join("\n"))
        }
    };
    if bad.iter().all(|finding| finding.weight == Weight::Passing) {
        // insufficient_resources: tried again.
        return Err(Error::server("the server has insufficient resources", "53000", &text));
    }
    Err(Error::Setup(text))
}
