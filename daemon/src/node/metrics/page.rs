//! Collects the metrics of all parts of a node for one scrape.

use super::{cluster, groups, log, requests, topics};
use crate::config::{Key, Settings, keys};
use levada_broker::{Broker, metrics::GroupLags};
use levada_client::BoxFuture;
use levada_connect::{herder::HerderHandle, task::AbandonedThreads};
use levada_env::Env;
use levada_rest::admin::UnsentCounts;
use levada_telemetry::{
    process::ProcessStats,
    prometheus::{MetricsPage, SeriesLimits},
};
use std::sync::Arc;

levada_telemetry::metrics! {
    pub(super) METRICS;
    /// 1 for Levada's version.
    BUILD_INFO = Gauge "levada_build_info" ["version"];
}

struct Sources {
    env: Env,
    limits: SeriesLimits,
    broker: Option<Broker>,
    herder: HerderHandle,
    abandoned: Arc<AbandonedThreads>,
    unsent: Arc<UnsentCounts>,
}

/// A function that renders the page.
pub(in crate::node) fn page(
    env: &Env,
    settings: &Settings,
    broker: Option<Broker>,
    herder: HerderHandle,
    abandoned: Arc<AbandonedThreads>,
    unsent: Arc<UnsentCounts>,
) -> Arc<dyn Fn() -> BoxFuture<'static, String> + Send + Sync> {
    let limit = |key: Key<i64>| usize::try_from(settings.get(key)).unwrap_or_default();
    let limits = SeriesLimits {
        partition: limit(keys::node::METRICS_PARTITION_SERIES_MAX),
        task: limit(keys::node::METRICS_TASK_SERIES_MAX),
    };
    let sources = Arc::new(Sources { env: env.clone(), limits, broker, herder, abandoned, unsent });
    Arc::new(move || Box::pin(Arc::clone(&sources).scrape()))
}

impl Sources {
    async fn scrape(self: Arc<Self>) -> String {
        let lags = match &self.broker {
            Some(broker) => broker.group_lags(self.limits.partition).await,
            None => GroupLags::default(),
        };
        // Rendering many thousand series on a thread of the runtime would delay Kafka requests.
        match tokio::task::spawn_blocking(move || self.render(&lags)).await {
            Ok(text) => text,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The runtime is shutting down.
            Err(_) => String::new(),
        }
    }

    fn render(&self, lags: &GroupLags) -> String {
        let mut page = MetricsPage::new(self.limits);
        page.add(&BUILD_INFO, [&env!("CARGO_PKG_VERSION")], 1);
        ProcessStats::now().write(&mut page);
        levada_connect::metrics::write(self.herder.view(), self.abandoned.count(), &mut page);
        self.unsent.write(&mut page);
        if let Some(broker) = &self.broker {
            let metrics = broker.metrics();
            requests::write(&metrics, &mut page);
            log::write(&metrics, &*self.env.disk, &mut page);
            cluster::write(&metrics.cluster, &broker.image(), broker.node_id(), &mut page);
            topics::write(&metrics, &broker.topic_metrics(), broker.node_id(), &mut page);
            groups::write(lags, &mut page);
        }
        page.encode()
    }
}
