//! A transform, predicate or converter in a child.

use super::object::Object;
use crate::supervisor::Cancellation;
use bytes::Bytes;
use levada_connector_api::Result;
use serde_json::Value as Json;
use std::fmt;

/// A configured instance, which is closed when this is dropped.
pub struct Stage(pub(super) Object);

impl Stage {
    /// Once `is_stopping` is true, a call gets the deadline of a task that must stop.
    pub fn cancel_when(&mut self, is_stopping: impl Fn() -> bool + Send + Sync + 'static) {
        self.0.cancellation = Some(Cancellation::new(is_stopping, true));
    }

    /// Returns the outcomes for an encoded batch. An error concerns the whole call and not a record.
    pub fn apply(&self, batch: &[u8]) -> Result<Bytes> {
        self.0.call("apply", Json::Null, batch).map(|reply| reply.data)
    }
}

impl fmt::Debug for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Stage").field(&self.0.host).finish()
    }
}
