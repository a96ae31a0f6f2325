//! A topic that appears while a request waits for the coordinator, as when the client has learned of it before this broker.

use super::*;

/// The last version of Produce that names its topics, and the first that adds them to the transaction.
const PRODUCE_BY_NAME: i16 = 12;

/// Writes to the topics `new` and `t` in one request, and returns the error code for `new`.
async fn write(services: &Arc<Services>, producer: Producer) -> ErrorCode {
    let topic = |name: &str| {
        let mut batch = RecordBatchBuilder::new(Vec::new());
        batch.set_producer(producer.id, producer.epoch, 0);
        batch.set_transactional(true);
        batch.append(1000, None, Some(b"value".as_slice()), []).unwrap();

        let partition_data = vec![produce::PartitionProduceData { index: 0, records: Some(batch.finish().into()) }];
        produce::TopicProduceData { name: name.to_owned(), topic_id: Uuid::nil(), partition_data }
    };
    let topic_data = vec![topic("new"), topic("t")];
    let request = ProduceRequest { transactional_id: Some("a".to_owned()), acks: -1, timeout_ms: 30_000, topic_data };

    let response = crate::api::tests::ask_at(services, PRODUCE_BY_NAME, request).await;
    ErrorCode::from_code_or_unknown(response.responses[0].partition_responses[0].error_code)
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_appears_during_a_request_does_not_end_the_transaction() {
    let mut codes = Vec::new();
    for head_start in 0..30 {
        let services = World::new(1, false).await.services;
        let producer = services.transactions.init("a", 60_000, None).await.unwrap();

        let (created, code) = tokio::join!(services.topics.ensure("new"), async {
            for _ in 0..head_start {
                tokio::task::yield_now().await;
            }
            write(&services, producer).await
        });
        created.unwrap();
        assert!(code == ErrorCode::None || code.is_retriable(), "{code:?} after {head_start} turns");
        assert_eq!(write(&services, producer).await, ErrorCode::None);
        codes.push(code);
    }

    assert!(codes.contains(&ErrorCode::NotLeaderOrFollower), "the topic has never appeared in between: {codes:?}");
}
