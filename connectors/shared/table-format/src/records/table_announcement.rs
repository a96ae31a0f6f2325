//! The record with which a source with `preset=changes` describes a table in its topic, in order with the rows. It is a
//! stored format.
//!
//! The record has no value, and a key that no row has. With the mark [`RefillMark::Begin`](super::RefillMark::Begin), it also
//! says that the table is wrong until the next end marker.

use super::{
    announcement::{announced_schema, announcement, raw_announced_schema},
    description::Description,
};
use levada_connector_api::{Header, Headers, RawHeader, Schema, declare_extensions};
use std::sync::Arc;

declare_extensions! {
    /// Asks a started sink task whether it follows [`TableAnnouncement`]s. Only then does it get them.
    pub TakesAnnouncements = "takes_announcements" {} -> bool;
}

/// A table as it is from one offset of its topic on.
#[derive(Clone, Debug, PartialEq)]
pub struct TableAnnouncement {
    /// The schema of its rows. In the topic, that is the schema of an event's `after`. A sink gets the schema that its
    /// records have after the preset's transform.
    pub row: Arc<Schema>,
    /// What the source knows about the table.
    pub description: Description,
}

impl TableAnnouncement {
    /// The announcement in a record's headers. An end marker has none.
    pub fn of(headers: &Headers) -> Option<Result<Self, serde_json::Error>> {
        Self::of_schema(announced_schema(headers)?)
    }

    /// The announcement of a record in the log.
    pub fn of_raw(headers: &[RawHeader]) -> Option<Result<Self, serde_json::Error>> {
        Self::of_schema(raw_announced_schema(headers)?)
    }

    fn of_schema(announced: Result<Arc<Schema>, serde_json::Error>) -> Option<Result<Self, serde_json::Error>> {
        let mut row = match announced {
            Ok(row) => Arc::unwrap_or_clone(row),
            Err(error) => return Some(Err(error)),
        };

        let description = Description::detach(&mut row)?;
        Some(description.map(|description| Self { row: Arc::new(row), description }))
    }

    /// The header that makes a record this announcement.
    pub fn header(&self) -> Header {
        let mut row = Schema::clone(&self.row);
        self.description.attach(&mut row);
        announcement(&row)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{DeleteLimit, RefillMark, header_text};
    use levada_connector_api::SchemaType;
    use serde_json::json;

    #[test]
    fn the_row_schema_arrives_without_the_description_and_an_end_marker_has_neither() {
        let row = Arc::new(Schema::structure([("id", Arc::new(Schema::new(SchemaType::Int32)))]));
        let description = Description { id: 7, former_fields: vec!["old".to_owned()], ..Description::default() };
        let sent = TableAnnouncement { row, description };

        assert_eq!(TableAnnouncement::of(&vec![sent.header()].into()).unwrap().unwrap(), sent);
        assert!(TableAnnouncement::of(&RefillMark::End(DeleteLimit::UNLIMITED).headers()).is_none());
    }

    #[test]
    fn the_log_may_have_the_header_as_text_or_as_json() {
        let sent =
            TableAnnouncement { row: Arc::new(Schema::new(SchemaType::Struct)), description: Description::default() };
        let headers = Headers::from(vec![sent.header()]);
        let text = header_text(&headers, "__levada.schema").unwrap();

        for written in [text.to_owned(), json!(text).to_string(), json!({"payload": text}).to_string()] {
            let raw = RawHeader { key: "__levada.schema".into(), value: Some(written.into()) };
            assert_eq!(TableAnnouncement::of_raw(&[raw]).unwrap().unwrap(), sent);
        }
    }
}
