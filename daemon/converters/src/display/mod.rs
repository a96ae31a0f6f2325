//! Keys, values and headers as users see them: in the web UI, in `levada consume`, and in searches and filters.
//!
//! A [`Format`] says how bytes are read, and its [`Decoder`] reads those of one topic. Each key or value becomes a [`Content`],
//! which is decoded once, on first use. A content has two forms:
//!
//! - Its *text* is what a converter reads, as plain JSON, or else the stored bytes.
//! - Its *readable form* exists only with a schema. It is JSON with decimals as numbers and times in ISO 8601.
//!
//! Both are written straight from the decoded value. A filter gets a tree of only the [`Selection`] that it reads.

mod content;
mod correction;
mod decoder;
mod envelope;
mod format;
mod part;
mod readable;
mod selection;

pub use content::{Content, CorrectionError};
pub use correction::Misfit;
pub use decoder::Decoder;
pub use format::Format;
pub use part::{Part, contains, printable_ascii_len};
pub use selection::Selection;
