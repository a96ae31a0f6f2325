//! A record as it passes through a task: references to values that the upstream operator owns.
//!
//! The graph is untyped, so the references are `dyn Any`. Only the DSL creates operators, and it gives each the types
//! of its parent; a mismatch is a bug and becomes an error. An operator keeps its result on the stack while its
//! children run, so forwarding allocates nothing.
//!
//! In tables `value` is an `&Option<V>`, where `None` is a deletion. `old` is the previous value, if a downstream
//! operator needs it.

use super::Context;
use crate::{
    error::{Failure, ProcessError},
    headers::Headers,
};
use std::any::Any;

#[derive(Clone, Copy)]
pub(crate) struct Row<'a> {
    key: &'a dyn Any,
    value: &'a dyn Any,
    old: Option<&'a dyn Any>,
    /// Whether the table has no later value for the key. Only versioned tables set it to false.
    pub is_latest: bool,
    /// In ms.
    pub timestamp: i64,
    pub headers: &'a Headers,
}

impl<'a> Row<'a> {
    pub(crate) fn new<K: 'static, V: 'static>(key: &'a K, value: &'a V, timestamp: i64, headers: &'a Headers) -> Self {
        Self { key, value, old: None, is_latest: true, timestamp, headers }
    }

    pub(crate) fn key<K: 'static>(&self, ctx: Context<'_>) -> Result<&'a K, ProcessError> {
        self.key.downcast_ref().ok_or_else(|| wrong_type(ctx))
    }

    pub(crate) fn value<V: 'static>(&self, ctx: Context<'_>) -> Result<&'a V, ProcessError> {
        self.value.downcast_ref().ok_or_else(|| wrong_type(ctx))
    }

    /// The previous value, if the table sends old values; otherwise `None`.
    pub(crate) fn old<V: 'static>(&self, ctx: Context<'_>) -> Result<&'a Option<V>, ProcessError> {
        self.old.map_or(Ok(&None), |old| old.downcast_ref().ok_or_else(|| wrong_type(ctx)))
    }

    pub(crate) fn with_key<K: 'static>(self, key: &'a K) -> Self {
        Self { key, ..self }
    }

    /// The record with another value, and without the old one.
    pub(crate) fn with_value<V: 'static>(self, value: &'a V) -> Self {
        Self { value, old: None, ..self }
    }

    /// A change of a table.
    #[expect(clippy::ref_option, reason = "the reference is forwarded as it is")]
    pub(crate) fn with_change<V: 'static>(self, new: &'a Option<V>, old: Option<&'a Option<V>>) -> Self {
        Self { value: new, old: old.map(|old| old as &dyn Any), ..self }
    }

    /// Marks a change as out of order, so that it does not update the joins and aggregates of its table.
    pub(crate) fn outdated(self) -> Self {
        Self { is_latest: false, ..self }
    }

    pub(crate) fn at(self, timestamp: i64) -> Self {
        Self { timestamp, ..self }
    }
}

#[cold]
fn wrong_type(ctx: Context<'_>) -> ProcessError {
    Failure::WrongType { node: ctx.name().clone() }.into()
}
