//! Reports input that is not read: deleted topics, known losses, and partitions that were added after the start. An
//! instance plans its tasks once, so it has none for those partitions.

use super::{IncompleteInput, InputLoss, StreamsError, instance::InstanceState, plan::Counts, topics::METADATA_TOPIC};
use levada_client::ClientError;
use regex::Regex;

/// Checks the inputs until the instance stops. `patterns` are those of the topology's sources.
pub(super) async fn run(shared: &InstanceState, patterns: &[Regex]) -> Result<(), StreamsError> {
    let checks = async {
        loop {
            shared.completeness.reports().iter().for_each(IncompleteInput::log);
            levada_env::time::sleep(shared.config.metadata_max_age).await;
            if let Err(error) = check(shared, patterns).await {
                tracing::debug!(%error, "the input topics could not be checked");
            }
        }
    };
    let mut stopped = shared.stopped.subscribe();
    tokio::select! {
        () = checks => {}
        _ = stopped.wait_for(|stopped| *stopped) => {}
    }
    Ok(())
}

async fn check(shared: &InstanceState, patterns: &[Regex]) -> Result<(), ClientError> {
    let (planned, mut topics) = (&shared.plan.inputs, Vec::new());
    if patterns.is_empty() {
        for name in planned.keys() {
            topics.extend(shared.admin.topic(name).await?);
        }
    } else {
        topics = shared.admin.topics().await?;
    }

    let mut deleted = Vec::new();
    for (name, partitions) in planned.iter().filter(|(name, _)| topics.iter().all(|topic| *topic.name != ***name)) {
        let report = |partition| IncompleteInput::new(&shared.topology, name, partition, InputLoss::TopicDeleted);
        deleted.extend((0..*partitions).map(report));
    }
    *shared.completeness.deleted.lock() = deleted;

    let unread = topics.into_iter().filter_map(|topic| {
        let is_internal = topic.internal || topic.name.ends_with(METADATA_TOPIC);
        let matches = !is_internal && patterns.iter().any(|pattern| pattern.is_match(&topic.name));
        let read = planned.get(&*topic.name).copied().or(matches.then_some(0))?;
        (topic.partitions > read).then(|| (topic.name.to_string(), topic.partitions - read))
    });
    report(shared, unread.collect());

    shared.completeness.refresh().await?;
    Box::pin(shared.completeness.publish_global()).await?;
    Box::pin(shared.completeness.check_restored(&shared.admin)).await
}

fn report(shared: &InstanceState, unread: Counts) {
    for (topic, partitions) in &unread {
        tracing::error!(
            topic,
            partitions,
            "new input partitions are not read: restart all instances, and reset the application if they then reject \
             the partition count of an internal topic"
        );
    }
    *shared.metrics.unread_partitions.lock() = unread;
}
