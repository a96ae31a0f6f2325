//! The webhook receiver: writes incoming HTTP requests to a topic.
//!
//! A [`listener`] validates each request and puts its record into the [`inbox`]. The [`task`] hands the records to the
//! runtime, and releases the responses once they are in the log. Invariants: no request gets a success response before
//! its record is acknowledged (invariant 1 for the sender); memory is bounded by the bytes held and the number of
//! connections (invariant 9); no request content can fail the task.

mod config;
mod connector;
mod inbox;
mod listener;
mod portable;
mod record;
mod rejections;
mod signature;
mod task;

pub use connector::WebhookSource;
