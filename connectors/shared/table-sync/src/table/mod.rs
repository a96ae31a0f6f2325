//! What a scan of the catalog knows about one table: its identity, its types, its partitions, and what its events contain.

pub(crate) mod identity;
pub(crate) mod matching;
pub(crate) mod outline;
pub(crate) mod partitions;
pub(crate) mod renames;
pub(crate) mod revision;
pub(crate) mod topic_names;
pub(crate) mod type_rules;
pub(crate) mod written;
