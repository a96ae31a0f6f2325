//! The polling source: answers of an endpoint into records, under the keys of three makers.
//!
//! One engine serves all: [`request`] writes the request of a [`position`], [`response`] finds the records of its answer,
//! [`paging`] says where the next one begins, [`rate_limit`] when it may be sent, and [`task`] does it. The position is the
//! source offset, stored behind each page's records: after a crash a page may come again, and none is left out.

mod changes;
mod check;
mod config;
mod connector;
mod dedup;
mod identity;
mod instant;
mod marks;
mod paging;
mod pointer;
mod position;
mod rate_limit;
mod request;
mod response;
mod short_pages;
mod task;
mod text;

// What the webhook receiver makes its records with.
pub(crate) use config::{ValueFormat, value_form};
pub(crate) use connector::HttpSource;
#[cfg(test)]
pub(crate) use levada_formats::value_of as from_json;
pub(crate) use pointer::Pointer;
pub(crate) use response::{Format, parse};
pub(crate) use response::{Reading, Row, ValueForm};

/// The polling source connectors of this crate.
pub(crate) fn sources() -> Vec<crate::NewSource> {
    use config::Dialect;
    vec![|| Box::new(HttpSource::new(Dialect::Own)), || Box::new(HttpSource::new(Dialect::Confluent)), || {
        Box::new(HttpSource::new(Dialect::Castorm))
    }]
}
