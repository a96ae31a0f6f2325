//! A table with `preset=mirror`. `writer` takes its events, and `steps` plans how it follows its source.
//! `crate::mirror` has the rules.

mod link;
mod steps;
mod writer;

pub(crate) use writer::MirrorWriter;
