//! A task's input queues, one for each partition, and the choice of the next record.

use super::{ReadState, envelope::Envelope, errors::Panic, graph::Origin};
use crate::{headers::Headers, ids::NodeId};
use bytes::Bytes;
use std::{collections::VecDeque, sync::Arc};

/// A queued record.
#[derive(Clone, Debug, Default)]
pub(crate) struct Waiting {
    pub offset: i64,
    /// In ms, from the source's timestamp extractor.
    pub timestamp: i64,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Headers,
    pub envelope: Envelope,
    /// Set if the timestamp extractor panicked.
    pub panic: Option<Box<Panic>>,
}

/// A partition that a task reads.
#[derive(Debug)]
pub(crate) struct Input {
    pub topic: Arc<str>,
    pub partition: i32,
    pub source: NodeId,
    /// Largest timestamp that was queued, in ms.
    pub time: i64,
    pub queue: VecDeque<Waiting>,
    /// Largest timestamp that was processed, in ms.
    pub processed_time: i64,
    /// The offset after the last processed record.
    pub position: Option<i64>,
    pub read: ReadState,
}

impl Input {
    pub(crate) fn new(topic: Arc<str>, partition: i32, source: NodeId) -> Self {
        Self {
            topic,
            partition,
            source,
            time: -1,
            processed_time: -1,
            queue: VecDeque::new(),
            position: None,
            read: ReadState::default(),
        }
    }

    pub(crate) fn origin(&self, offset: i64) -> Origin {
        Origin { topic: self.topic.clone(), partition: self.partition, offset }
    }
}

/// The input whose first record has the lowest timestamp. Ties are broken by topic and partition, so that a replay has
/// the same order.
pub(super) fn next(inputs: &[Input]) -> Option<usize> {
    let heads = inputs.iter().enumerate().filter_map(|(at, input)| Some((at, input, input.queue.front()?)));
    let first = heads.min_by_key(|(_, input, head)| (head.timestamp, &input.topic, input.partition));
    first.map(|(at, ..)| at)
}
