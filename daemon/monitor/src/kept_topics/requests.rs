//! Serves the sources that ask whether a renamed table may keep its topic.
//!
//! The source's stream waits for the response. So this reads only the replayed configurations and the ACLs, and asks neither
//! the herder nor a plugin, either of which may be waiting for that task.

use super::rules::{self, SinkKeys};
use crate::monitor::Monitor;
use levada_bus::{BusError, TopicAcl};
use levada_connect::config_provider::partial::resolved;
use levada_connector_api::Config;
use levada_env::time::{self, Duration};
use levada_transforms::{Difference, TopicPair};
use std::{collections::BTreeSet, sync::Arc};

/// The pause before the ACLs are requested again. The task limits the whole time.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Why a table has to leave its topic.
#[derive(Debug, thiserror::Error)]
enum Objection {
    #[error("{key} of connector {connector} may treat the two differently")]
    Key { connector: String, key: String },
    #[error("the placeholders of the source cannot be resolved")]
    Unresolved,
    #[error("their ACLs differ")]
    Acls,
    #[error("their ACLs cannot be compared: {0}")]
    UnknownAcls(#[from] BusError),
}

/// Lets the source tasks ask.
pub(crate) fn serve(monitor: &Arc<Monitor>) {
    let weak = Arc::downgrade(monitor);

    monitor.view().topic_claims.set_rename_check(Arc::new(move |source, topics| {
        let monitor = weak.upgrade();
        Box::pin(async move {
            let Some(monitor) = monitor else { return false };
            may_keep(&monitor, &source, &topics).await
        })
    }));
}

async fn may_keep(monitor: &Monitor, source: &str, topics: &TopicPair) -> bool {
    let Err(objection) = check(monitor, source, topics).await else { return true };

    let text = format!("a renamed table moves from topic {} to {}, because {objection}", topics.kept, topics.named);
    tracing::info!(connector = source, "{text}");
    monitor.view().events.add(source, "migration", None, text);
    false
}

async fn check(monitor: &Monitor, source: &str, topics: &TopicPair) -> Result<(), Objection> {
    let view = monitor.view();
    let reject_any = |connector: &str, differences: &[Difference]| match differences.first() {
        Some(first) => Err(Objection::Key { connector: connector.to_owned(), key: first.key.clone() }),
        None => Ok(()),
    };

    let config = view.effective_config(source).ok_or(Objection::Unresolved)?;
    let config = with_resolved_chain(monitor, config).await.ok_or(Objection::Unresolved)?;
    let written = rules::through_source(&config, topics.clone(), &delimiter(monitor, source));
    reject_any(source, &written.differences)?;

    // This worker may lack the class of a sink, and a stopped one may be resumed.
    for name in view.names() {
        let Some(config) = view.effective_config(&name) else { continue };
        let has_selection = config.contains_key("topics") || config.contains_key("topics.regex");

        if has_selection && view.kind(&config) != "source" {
            reject_any(&name, &rules::in_sink(&written, &sink_keys(monitor, config).await))?;
        }
    }

    for TopicPair { kept, named } in written.routes.iter().filter(|routed| routed.kept != routed.named) {
        if acls(monitor, kept).await? != acls(monitor, named).await? {
            return Err(Objection::Acls);
        }
    }
    Ok(())
}

async fn acls(monitor: &Monitor, topic: &str) -> Result<BTreeSet<TopicAcl>, BusError> {
    loop {
        match monitor.herder.bus.topic_acls(topic).await {
            Err(error) if error.is_retriable() => time::sleep(RETRY_DELAY).await,
            outcome => return outcome,
        }
    }
}

/// What separates the schema and the table in a source's topics.
pub(super) fn delimiter(monitor: &Monitor, source: &str) -> String {
    let declared = monitor.profiles.get(source).and_then(|profile| profile.declaration.topic_delimiter.clone());
    declared.unwrap_or_else(|| ".".to_owned())
}

pub(super) async fn sink_keys(monitor: &Monitor, config: Config) -> SinkKeys {
    let selection = resolved(config.clone(), &["topics"], &monitor.herder.options.providers).await;
    SinkKeys { selection, config: with_resolved_chain(monitor, config).await }
}

/// Resolves the placeholders in the keys of a connector's transforms and new topics. `None` if that fails.
pub(crate) async fn with_resolved_chain(monitor: &Monitor, mut config: Config) -> Option<Config> {
    let prefixes = ["transforms", "predicates", "topic.creation."];
    let chain = resolved(config.clone(), &prefixes, &monitor.herder.options.providers).await?;

    config.extend(chain);
    Some(config)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{testing::herder_with, tests::config};
    use levada_connect::{
        store::TargetState,
        testing::{MemoryBus, options},
    };

    #[tokio::test]
    async fn a_stopped_sink_and_an_acl_each_take_a_table_out_of_its_topic() {
        let bus = MemoryBus::new();
        let (herder, _) = herder_with(&bus, options()).await;
        let sink = [("connector.class", "FakeSink"), ("topics.regex", "shop[.](public|sales)[.].*")];
        for (name, keys) in [("shop", &[][..]), ("lake", &sink)] {
            herder.connectors.create(name, &config(name, keys), Some(TargetState::Stopped)).await.unwrap();
        }

        let keeps = async |named: &str| {
            let topics = TopicPair { kept: "shop.public.invoices".to_owned(), named: named.to_owned() };
            may_keep(&herder.monitor, "shop", &topics).await
        };
        assert!(keeps("shop.sales.invoices").await);
        assert!(!keeps("shop.hr.invoices").await);

        bus.allow("User:mailer", "shop.public.");
        assert!(keeps("shop.public.bills").await);
        assert!(!keeps("shop.sales.invoices").await);
    }
}
