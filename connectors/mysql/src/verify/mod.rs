//! The source's side of a verification: barriers, and the captured rows as events. It uses neither the stream nor the task.

mod check;
mod text;

pub(crate) use check::Verifier;
