//! A connector's earlier configurations, read from the config topic. They last until the topic is compacted.

use super::{AdminError, LogAdmin, Result, records::Span, topics::led};
use crate::v1::ConfigVersion;
use levada_client::admin::{EARLIEST, LATEST};
use levada_connector_api::Config;
use serde::Deserialize;
use std::collections::VecDeque;

/// The number of versions that are returned (invariant 9).
const MAX_VERSIONS: usize = 100;

/// The value of a `connector-NAME` record.
#[derive(Deserialize)]
struct Stored {
    properties: serde_json::Map<String, serde_json::Value>,
}

impl LogAdmin {
    /// The versions since the connector was last created, oldest first, with their secrets.
    pub(crate) async fn config_history(&self, connector: &str) -> Result<Vec<ConfigVersion>> {
        let _turn = self.shared.readers.acquire().await.map_err(|_| AdminError::Log("the log is shut down".into()))?;
        let topic = self.shared.own.config.as_str();
        let partitions = led(&self.metadata(Some(topic)).await?.topics);
        let (starts, ends) = (self.offsets(&partitions, EARLIEST).await?, self.offsets(&partitions, LATEST).await?);
        let partition = (topic.to_owned(), 0);
        let Some((&from, &to)) = starts.get(&partition).zip(ends.get(&partition)) else {
            return Err(AdminError::Log(format!("topic {topic} is unavailable; try again later")));
        };
        let (key, mut versions) = (format!("connector-{connector}"), VecDeque::new());
        self.read_span(&topic.into(), Span { partition: 0, from, to }, None, |record| {
            if record.key.as_deref() == Some(key.as_bytes()) {
                apply(&mut versions, record.offset, record.timestamp, record.value.as_deref());
            }
            true
        })
        .await?;
        Ok(versions.into())
    }
}

fn apply(versions: &mut VecDeque<ConfigVersion>, version: i64, timestamp: i64, value: Option<&[u8]>) {
    let Some(value) = value else { return versions.clear() };
    // The worker skips a malformed record too.
    let Some(config) = parse(value) else { return };
    if versions.back().is_some_and(|last| last.config == config) {
        return;
    }
    if versions.len() == MAX_VERSIONS {
        versions.pop_front();
    }
    versions.push_back(ConfigVersion { version, timestamp, config });
}

fn parse(value: &[u8]) -> Option<Config> {
    let Stored { properties } = serde_json::from_slice(value).ok()?;
    let set = properties.into_iter().filter(|(_, value)| !value.is_null());
    set.map(|(key, value)| Some((key, value.as_str()?.to_owned()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_the_latest_changes_since_the_last_deletion() {
        let mut versions = VecDeque::new();
        let stored = |value: i64| Some(format!(r#"{{"properties":{{"a":"{value}"}}}}"#));
        let records = [stored(1), None, stored(2), stored(2), Some("{".to_owned()), stored(1)];
        for (offset, value) in (0..).zip(records) {
            apply(&mut versions, offset, 0, value.as_deref().map(str::as_bytes));
        }
        assert_eq!(versions.iter().map(|entry| entry.version).collect::<Vec<_>>(), [2, 5]);
        for offset in 6..300 {
            apply(&mut versions, offset, 0, stored(offset).as_deref().map(str::as_bytes));
        }
        assert_eq!((versions.len(), versions[0].version), (MAX_VERSIONS, 200));
    }
}
