//! The right side: keeps subscriptions, and responds to them.

use super::messages::{Instruction, Response, Subscription};
use crate::{
    error::ProcessError,
    operator::{stateless::stateless, view::View},
    serde::Serde,
    store::{Order, prefix_end},
    task::{Context, Operator, Row},
    topology::{Make, StoreId},
};

/// The key prefix of all subscriptions to a right key: its length and its bytes. The left key follows.
fn prefix(key: &[u8]) -> Vec<u8> {
    [&(key.len() as u32).to_be_bytes(), key].concat()
}

/// Adds subscriptions to `store` or deletes them, according to their instruction, and forwards them.
pub(crate) fn receive<K: Serde, KO: Serde>(store: StoreId) -> Make<dyn Operator> {
    stateless(move |ctx, row| {
        let subscription = row.value::<Subscription<K>>(ctx)?;
        let Some(key) = row.key::<Option<KO>>(ctx)? else {
            if subscription.instruction == Instruction::RespondAlways {
                return ctx.forward(row);
            }
            ctx.dropped("a subscription names no key");
            return Ok(());
        };
        ctx.serialized(key, |key| {
            ctx.serialized(&subscription.key, |left| {
                ctx.serialized(subscription, |value| {
                    let deletes =
                        matches!(subscription.instruction, Instruction::Delete | Instruction::DeleteAndRespond);
                    let combined = [&prefix(key), left].concat();
                    let value = (!deletes).then_some(value);
                    ctx.write_store(store, |store, log| store.rows_mut().put(log, &combined, value, row.timestamp))
                })
            })
        })?;
        ctx.forward(row)
    })
}

impl<K: Serde> Subscription<K> {
    fn respond<V: Serde>(&self, ctx: Context<'_>, row: Row<'_>, value: Option<V>) -> Result<(), ProcessError> {
        ctx.forward(row.with_key(&self.key).with_value(&Response { hash: self.hash, value, partition: self.partition }))
    }
}

/// Responds to subscriptions with the right table's row.
pub(crate) fn respond<K: Serde, KO: Serde, VO: Serde>(right: View<KO, VO>) -> Make<dyn Operator> {
    stateless(move |ctx, row| {
        let subscription = row.value::<Subscription<K>>(ctx)?;
        let found = match row.key::<Option<KO>>(ctx)? {
            Some(key) => (right.get)(ctx, key)?,
            None => None,
        };
        let row = row.at(found.as_ref().map_or(row.timestamp, |(_, timestamp)| row.timestamp.max(*timestamp)));
        let found = found.map(|(value, _)| value);
        match subscription.instruction {
            Instruction::Delete => Ok(()),
            Instruction::DeleteAndRespond => subscription.respond::<VO>(ctx, row, None),
            Instruction::RespondAlways => subscription.respond(ctx, row, found),
            Instruction::RespondIfFound if found.is_none() => Ok(()),
            Instruction::RespondIfFound => subscription.respond(ctx, row, found),
        }
    })
}

/// Responds to all subscriptions to a right row that has changed.
pub(crate) fn notify<K: Serde, KO: Serde, VO: Serde>(store: StoreId) -> Make<dyn Operator> {
    stateless(move |ctx, row| {
        if !row.is_latest {
            return Ok(());
        }
        let new = row.value::<Option<VO>>(ctx)?;
        let subscriptions = ctx.serialized(row.key::<KO>(ctx)?, |key| {
            let from = prefix(key);
            ctx.read_store(store, |store| {
                let mut found = Vec::new();
                store.rows().range(&from, prefix_end(&from).as_deref(), Order::Forward, &mut |_, row| {
                    found.push(Subscription::<K>::decode(row.value())?);
                    Ok(true)
                })?;
                Ok(found)
            })
        })?;
        subscriptions.iter().try_for_each(|subscription| subscription.respond(ctx, row, new.clone()))
    })
}
