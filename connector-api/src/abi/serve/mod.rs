//! Serves [extension calls](crate::extension) with the trait methods of connectors, tasks and contexts.
//!
//! Each function first offers the call to the object's own `extension` method. So a proxy passes a call on unread, also
//! one that this version does not know.

mod dispatch;
mod scan;
mod session;

pub use dispatch::{encoded_source_task, sink, sink_context, sink_task, source, source_context, source_task};
pub use session::Session;
