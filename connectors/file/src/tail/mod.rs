//! Following files: which file is which, how far each is read, and what happens to it meanwhile.
//!
//! `identity`, `names` and `rotation` are pure decisions; `life` reads one file, `input` its bytes,
//! `tracker` keeps all of them, `discovery` finds them, and `hints` says when to look.

mod copies;
mod discovery;
mod identity;
mod idle_scan;
mod input;
mod matching;
mod names;
mod notifications;
mod rotation;
mod siblings;
mod slot;
mod tracked_file;
mod tracker;

pub(crate) use discovery::{Discovery, check_glob, is_pattern};
pub(crate) use identity::FileId;
pub(crate) use idle_scan::IdleScan;
pub(crate) use input::id_of;
pub(crate) use notifications::Notifications;
pub(crate) use rotation::Waits;
pub(crate) use tracked_file::find;
pub(crate) use tracker::Settings;
pub(crate) use tracker::{Limits, MakeRecord, Tracker};
