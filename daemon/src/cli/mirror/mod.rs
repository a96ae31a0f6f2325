//! `levada mirror`: creates, prints and removes a mirror through `/v1/mirrors`.

mod args;
mod command;
mod files;
mod wait;

pub(super) use args::MirrorArgs;
pub(super) use command::run;
