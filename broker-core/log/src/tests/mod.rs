//! Tests of the log as a whole, on the simulated disk (with crashes and faults) and on the real one.

mod append;
mod compacted_transactions;
mod compaction;
mod crash;
mod cutting;
mod damage;
mod disk_faults;
mod leftovers;
mod losses;
mod merging;
mod model;
mod queue;
mod reads;
mod restore;
mod side_files;
mod support;
mod sync;
mod transactions;
mod validation;
