//! Topic ids that state the first offset of their topic.
//!
//! A recovered cluster may create a topic again that the lost nodes had, and of which a sink's target has offsets. Such a topic
//! begins after those offsets. Its id says where, because every replica and every sink knows the id, and nobody can change it.
//! It is a UUID of version 8, with the offset in its first 48 bits. All other topic ids, also Apache Kafka's, have version 4.

use uuid::Uuid;

const VERSION: usize = 8;
const MAX_OFFSET: i64 = (1 << 48) - 1;

/// Turns a random id into that of a topic which begins at `offset`.
pub fn with_first_offset(random: Uuid, offset: i64) -> Uuid {
    if offset <= 0 {
        return random;
    }
    let (high, low) = random.as_u64_pair();
    Uuid::from_u64_pair(((offset.min(MAX_OFFSET) as u64) << 16) | ((VERSION as u64) << 12) | (high & 0xfff), low)
}

/// The offset at which the topic's partitions begin.
pub fn first_offset(id: Uuid) -> i64 {
    if id.get_version_num() == VERSION { (id.as_u64_pair().0 >> 16) as i64 } else { 0 }
}

/// Whether a recovery has let the topic with this id begin after `offset`, which belongs to a former topic of its name.
pub fn begins_after(id: &str, offset: i64) -> bool {
    id.parse().is_ok_and(|id| first_offset(id) > offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_marked_id_begins_after_an_offset() {
        let random: Uuid = "ffffffff-ffff-4fff-bfff-ffffffffffff".parse().unwrap();
        assert_eq!((with_first_offset(random, 0), first_offset(random)), (random, 0));
        let marked = with_first_offset(random, 1000).to_string();
        assert!(begins_after(&marked, 999) && !begins_after(&marked, 1000));
        assert!(!begins_after(&random.to_string(), 0) && !begins_after("other", 0));
    }
}
