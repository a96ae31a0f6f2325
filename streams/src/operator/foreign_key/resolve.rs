//! The last stage, on the left side: joins each response that matches the current left value.

use super::{hash, messages::Response};
use crate::{
    operator::{stateless::stateless, view::View},
    serde::Serde,
    task::Operator,
    topology::Make,
};

/// Joins responses with the left table's rows, and forwards values `Option<O>` of the result.
pub(crate) fn resolve<K: Serde, V: Serde, VO: Serde, O: 'static>(
    left: View<K, V>,
    is_left: bool,
    join: impl Fn(&V, Option<&VO>) -> Option<O> + Send + Sync + 'static,
) -> Make<dyn Operator> {
    stateless(move |ctx, row| {
        let response = row.value::<Response<VO>>(ctx)?;
        let key = row.key::<K>(ctx)?;
        let current = (left.get)(ctx, key)?.map(|(value, _)| value);
        let is_current = match (&current, response.hash) {
            // Subscriptions that earlier versions stored have the hash of the serialized value.
            (Some(value), Some(hash)) => {
                hash == hash::of_row(ctx, &left, key, value)? || hash == hash::of_value(ctx, value)?
            }
            (current, hash) => current.is_none() && hash.is_none(),
        };
        if !is_current {
            ctx.dropped("the response is for a left row that has changed");
            return Ok(());
        }
        let result = match &current {
            Some(value) if is_left || response.value.is_some() => join(value, response.value.as_ref()),
            _ => None,
        };
        ctx.forward(row.with_value(&result))
    })
}
