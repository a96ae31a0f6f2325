//! What a source with `preset=mirror` tells its sinks through a table's topic (ADR 17). All of it is a stored format.
//!
//! A topic has one partition and feeds one target table. Each row schema has a [`Description`] of the table. An
//! [`announcement`] brings a new schema when no row does, and [`Reload`] marks the records that replace all rows.
//! A source decides what to send with its [`Copies`], and a sink what to do with its [`follower`].

mod announcement;
mod copies;
pub mod cutover;
pub mod database;
mod declared;
mod description;
mod distinct_rows;
pub mod follow;
pub mod follower;
mod guard;
pub mod indexes;
mod layout;
mod migration;
pub mod mysql_url;
mod reload;
mod remedy;
mod streamed_deletes;
pub mod survey;
mod table_copy;
pub mod url;

pub use announcement::{announced_schema, announcement, is_announcement};
pub use copies::{Copies, Observation, Resync};
pub use declared::{DeclaredType, Family, Partition};
pub use description::{ColumnDescription, Description};
pub use distinct_rows::DistinctRows;
pub use guard::{Confirmation, DeleteLimit, DiscardedReload, TooManyDeletes, identifying_columns};
pub use layout::{Announced, Layout, LayoutColumn};
pub use migration::Migration;
pub use reload::Reload;
pub use remedy::{resync_remedy, unknown_source};
pub use streamed_deletes::StreamedDeletes;
pub use table_copy::{Phase, ReadPoint, SeenTable, TableCopy};

use levada_connector_api::{Header, Headers, Schema, SchemaType, Value};
use std::sync::Arc;

fn text_header(key: &str, text: &str) -> Header {
    Header {
        key: key.into(),
        schema: Some(Arc::new(Schema::new(SchemaType::String))),
        value: Value::String(text.into()),
    }
}

/// The text of a header. A header converter may have read it as bytes.
fn header_text<'a>(headers: &'a Headers, key: &str) -> Option<&'a str> {
    match &headers.iter().rfind(|header| header.key.as_str() == key)?.value {
        Value::String(text) => Some(text.as_str()),
        Value::Bytes(bytes) => str::from_utf8(bytes).ok(),
        _ => None,
    }
}
