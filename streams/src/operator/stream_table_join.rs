//! Joins of a stream with a table or a global table. Only stream records trigger results.

use crate::{
    error::ProcessError,
    operator::view::View,
    serde::Nullable,
    task::{Context, Row},
};
use std::borrow::Cow;

/// Looks up each record in the table, under the key that `key_of` returns. `join` decides what a missing row produces.
/// A versioned table returns the value at the record's timestamp.
pub(crate) fn stream_table_join<K: Nullable, V: Nullable, KT: Clone + 'static, VT: 'static, O: 'static>(
    view: View<KT, VT>,
    key_of: impl for<'a> Fn(&'a K, &'a V::NonNull) -> Option<Cow<'a, KT>> + Send + Sync + 'static,
    is_left: bool,
    join: impl Fn(&V::NonNull, Option<&VT>) -> Option<O> + Send + Sync + 'static,
) -> impl Fn(Context<'_>, Row<'_>) -> Result<(), ProcessError> + Send + Sync + 'static {
    move |ctx, row| {
        let key = row.key::<K>(ctx)?;
        let Some(value) = row.value::<V>(ctx)?.value() else {
            ctx.dropped("a record to be joined has a null value");
            return Ok(());
        };
        let found = match key_of(key, value) {
            Some(key) => match &view.get_at {
                Some(get_at) => get_at(ctx, &key, row.timestamp)?,
                None => (view.get)(ctx, &key)?,
            },
            None if is_left => None,
            None => {
                ctx.dropped("a record to be joined has no key");
                return Ok(());
            }
        };
        let result = join(value, found.as_ref().map(|(value, _)| value));
        result.map_or(Ok(()), |result| ctx.forward(row.with_value(&result)))
    }
}
