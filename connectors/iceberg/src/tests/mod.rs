//! Tests of the whole connector, on a Hadoop catalog in a temporary directory.

mod changes;
mod configuration;
#[path = "../../../sql/tests/it/mirror/conformance.rs"]
mod conformance;
mod exactly_once;
mod faults;
mod fillers;
mod fixture;
mod isolation;
mod mirror;
mod model;
mod readme;
mod schemas;
#[path = "../../../sql/tests/it/mirror/topic.rs"]
mod topic;
