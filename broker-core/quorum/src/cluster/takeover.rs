//! Leadership changes that an operator causes: the transfer before a broker stops, and the takeover in a disaster
//! recovery.

use super::elections::finish;
use crate::entities::PartitionImage;
use crate::image::MetadataImage;
use crate::record::MetadataRecord;

/// Added to every leader epoch in a recovery. The lost nodes may have gone through elections that the survivor does not know of, and
/// clients ignore metadata with a lower epoch than one that they have seen (invariant 3).
const EPOCH_GAP: i32 = 100_000;

/// The number of producer ids that a recovery skips, because the lost nodes may have allocated them.
const PRODUCER_ID_GAP: i64 = 1 << 32;

/// Records that give each partition of `topic` which `broker` leads to another active member of its ISR. The ISR stays as it is.
pub fn transfer_leadership(image: &MetadataImage, topic: &str, broker: i32) -> Vec<MetadataRecord> {
    let Some(topic) = image.topic(topic) else { return Vec::new() };
    let transfer = |(old, index): (&PartitionImage, i32)| {
        let may_lead = |id: &i32| *id != broker && old.isr.contains(id) && image.is_active(*id);
        let leader = old.replicas.iter().copied().find(may_lead)?;
        let partition = finish(old, PartitionImage { leader, ..old.clone() })?;
        Some(MetadataRecord::PartitionState { topic_id: topic.id, index, partition })
    };
    topic.partitions.iter().zip(0..).filter(|(partition, _)| partition.leader == broker).filter_map(transfer).collect()
}

/// Records that leave `survivor` as the only broker, and as the only replica of every partition. Topics regain their replicas as brokers
/// join. `last_epoch` returns the latest leader epoch in the survivor's log of a partition.
pub fn take_over_all(
    image: &MetadataImage,
    survivor: i32,
    last_epoch: impl Fn(&str, i32) -> Option<i32>,
) -> Vec<MetadataRecord> {
    let mut records = vec![
        MetadataRecord::DrainBroker { broker_id: survivor, drain: false },
        MetadataRecord::ProducerIds {
            broker_id: survivor,
            next: image.next_producer_id.saturating_add(PRODUCER_ID_GAP),
        },
    ];
    for topic in image.topics() {
        for (old, index) in topic.partitions.iter().zip(0..) {
            let known_epoch = old.leader_epoch.max(last_epoch(&topic.name, index).unwrap_or(0));
            let partition = PartitionImage {
                replicas: vec![survivor],
                isr: vec![survivor],
                leader: survivor,
                leader_epoch: known_epoch.saturating_add(EPOCH_GAP),
                partition_epoch: old.partition_epoch + 1,
                ..PartitionImage::default()
            };
            records.push(MetadataRecord::PartitionState { topic_id: topic.id, index, partition });
        }
        if image.has_chosen_replication(topic.id) {
            let factors = topic.partitions.iter().map(|old| old.replicas.len().saturating_sub(old.removing.len()));
            let factor = factors.chain(image.factor_to_restore(topic.id)).max();
            let restore_to = factor.and_then(|factor| i16::try_from(factor).ok());
            records.push(MetadataRecord::ChosenReplication { topic_id: topic.id, restore_to });
        }
    }
    let lost = image.brokers.keys().filter(|id| **id != survivor);
    records.extend(lost.map(|id| MetadataRecord::RemoveBroker { broker_id: *id }));
    records
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    const TOPIC_ID: Uuid = Uuid::from_u128(7);

    /// Three brokers, and the topic `t` with a chosen replication factor.
    fn image(partitions: Vec<PartitionImage>) -> MetadataImage {
        let register = |broker_id| MetadataRecord::RegisterBroker {
            broker_id,
            incarnation: Uuid::nil(),
            rack: None,
            endpoints: Vec::new(),
        };
        let mut records = Vec::from([1, 2, 3].map(register));
        records.push(MetadataRecord::Topic { name: "t".to_owned(), id: TOPIC_ID });
        records.push(MetadataRecord::ChosenReplication { topic_id: TOPIC_ID, restore_to: None });
        let state = |(partition, index)| MetadataRecord::PartitionState { topic_id: TOPIC_ID, index, partition };
        records.extend(partitions.into_iter().zip(0..).map(state));
        MetadataImage::default().apply(&records)
    }

    fn partition(replicas: &[i32], isr: &[i32]) -> PartitionImage {
        PartitionImage { replicas: replicas.to_vec(), isr: isr.to_vec(), leader: isr[0], ..PartitionImage::default() }
    }

    #[test]
    fn leadership_moves_only_within_the_isr() {
        let all = [1, 2, 3];
        let before = image(vec![partition(&all, &[1, 3]), partition(&all, &[1]), partition(&all, &[2, 1])]);
        let after = before.apply(&transfer_leadership(&before, "t", 1));
        let partitions = &after.topic("t").unwrap().partitions;
        let found: Vec<_> = partitions.iter().map(|new| (new.leader, new.leader_epoch, new.isr.len())).collect();
        assert_eq!(found, [(3, 1, 2), (1, 0, 1), (2, 0, 2)]);
    }

    #[test]
    fn the_survivor_leads_everything_in_a_new_epoch_and_the_factor_is_remembered() {
        let moving = PartitionImage { adding: vec![3], removing: vec![1], ..partition(&[2, 3, 1], &[2, 1]) };
        let before = image(vec![moving, partition(&[1, 2], &[1, 2])]);
        let after = before.apply(&take_over_all(&before, 3, |_, index| (index == 0).then_some(9)));
        let expected = |leader_epoch| PartitionImage { leader_epoch, partition_epoch: 1, ..partition(&[3], &[3]) };
        assert_eq!(after.topic("t").unwrap().partitions, [expected(9 + EPOCH_GAP), expected(EPOCH_GAP)]);
        assert_eq!(after.brokers.keys().collect::<Vec<_>>(), [&3]);
        assert_eq!((after.factor_to_restore(TOPIC_ID), after.next_producer_id), (Some(2), PRODUCER_ID_GAP));
        let again = after.apply(&take_over_all(&after, 3, |_, _| None));
        assert_eq!(again.factor_to_restore(TOPIC_ID), Some(2), "a second recovery keeps the factor");
    }
}
