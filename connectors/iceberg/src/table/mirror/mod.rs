//! A table with `preset=mirror`. `writer` takes its events, `steps` plans how it follows its source, and `rename` gives it
//! its source's name. `crate::mirror` has the rules.

mod link;
mod rename;
mod steps;
mod writer;

pub(crate) use writer::MirrorWriter;
