//! Foreign-key joins of tables: a left row contains the key of its right row.
//!
//! For each left row, the left side sends a subscription to the task that has the right row. That task responds at
//! once, and again whenever the right row changes. A response carries a hash of the left value that it belongs to. The
//! left side drops the response if that value has changed since.
//!
//! ```text
//! left table -> subscribe -> topic -> receive -> respond -> topic -> resolve -> result
//!                                        |                  ^
//!                                  subscriptions            |
//!                                        |                  |
//!                        right table -> notify  ------------+
//! ```

mod hash;
mod messages;
mod resolve;
mod subscribe;
mod subscriptions;

pub(crate) use messages::{Response, Subscription};
pub(crate) use resolve::resolve;
pub(crate) use subscribe::subscribe;
pub(crate) use subscriptions::{notify, receive, respond};
