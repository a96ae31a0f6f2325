//! Deletes what the node keeps of a change log's dropped tables, once retention has emptied their topics.
//!
//! The source's owner does that in four steps. Each can be repeated, and the last one removes what a repetition starts from.
//!
//! 1. [`rules`] finds the topics that no table feeds and nobody needs. [`job`] gathers its facts, and takes the further steps.
//! 2. It deletes those topics, while the source's [fence](levada_connect::store::TopicFence) keeps a returning table out.
//! 3. It deletes their subjects, their status records and their metrics.
//! 4. It has the source forget the tables. Their [`reviews`] follow once the offsets are gone.
//!
//! The targets stay, and so do stored reports, descriptions, and the source's state of masks and filters.

mod job;
mod reviews;
mod rules;

pub use job::{CleanedLog, Cleanup};
pub use rules::TopicRanges;
