//! Blocks: many records whose values are plain cells in a few shared buffers, instead of a tree of values each (ADR 20).
//!
//! A [`Cell`] needs no allocation and no reference count, so a batch is built and freed at the cost of a few copies. The worker
//! passes a [`SinkBlock`] to a task that [reads blocks](crate::SinkTask::reads_blocks).
//!
//! No rule depends on the form of a value. Code that reads values takes a [`ValueRef`], and code that builds them takes a
//! [`Builder`]. Both exist for cells and for trees. [`Builder::pack`] and [`Cells::unpack`] convert between the two forms.
//!
//! ```
//! use levada_connector_api::block::{Builder, Cells, ValueRef};
//! use levada_connector_api::{Schema, SchemaType, Value};
//! use std::sync::Arc;
//!
//! let schema = Arc::new(Schema::structure([("name", Arc::new(Schema::new(SchemaType::String)))]));
//! let mut cells = Cells::default();
//!
//! let mut fields = cells.begin_struct(1);
//! let name = cells.add_text("bolt");
//! cells.set_field(&mut fields, 0, name);
//! let row = cells.end_struct(fields, &schema);
//!
//! let ValueRef::Struct(view) = cells.view(&row) else { unreachable!() };
//! assert!(matches!(view.get(0), Some(ValueRef::String("bolt"))));
//! assert_eq!(cells.unpack(row), Value::structure(schema, vec![Value::string("bolt")]));
//! ```

mod builder;
mod cells;
mod record;
mod sink_block;
#[cfg(test)]
mod tests;
mod view;

pub use builder::{Builder, Trees};
pub use cells::{Cell, Cells, OpenStruct};
pub use record::{PackedRow, RecordRef};
pub use sink_block::SinkBlock;
pub use view::{StructRef, ValueRef};
