//! Packed records: a cheaper form for sources whose records differ only in a few values, such as the rows of a table.
//!
//! A [`RecordTemplate`] holds what the records share, and a [`Row`] holds the values of one of them. The worker encodes
//! the constant parts of a template once, and writes each row without building a tree of values. Wherever that is not
//! possible, for example before a transform, it unpacks the record. The bytes in the topic are the same either way.
//!
//! A task returns packed records from [`SourceTask::poll_packed`](crate::SourceTask::poll_packed). A [`RowBuffer`] saves
//! it an allocation for each row.
//!
//! ```
//! use levada_connector_api::packed::{Part, PolledRecord, RecordTemplate, RowBuffer};
//! use levada_connector_api::{Schema, SchemaType, Value};
//! use std::sync::Arc;
//!
//! let text = Arc::new(Schema::new(SchemaType::String));
//! let schema = Arc::new(Schema::structure([("host", text.clone()), ("line", text)]));
//! let value = Part::Struct(schema.clone(), vec![Part::Constant(Value::string("web-1")), Part::Cell(0)]);
//! let template = Arc::new(RecordTemplate::new("logs", value));
//!
//! let mut rows = RowBuffer::default();
//! let mut row = rows.row(1, "started".len());
//! row.push_text("started");
//! let record = PolledRecord::packed(&template, row).unpack();
//! assert_eq!(record.value, Value::structure(schema, vec![Value::string("web-1"), Value::string("started")]));
//! ```

mod record;
mod row;
mod slot;
mod template;

pub use record::{PackedBatch, PolledRecord};
pub use row::{Cell, Row, RowBuffer};
pub use template::{Part, RecordTemplate};
