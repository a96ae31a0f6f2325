//! Problems as data: a kind, the table, topic or key concerned, a message, and remedies.
//!
//! Tasks report diagnostics through their context, and validation rules return them. Programs branch on the fields, and never
//! search the message. `Display` is the one place that renders a diagnostic and quotes its commands.

mod kind;
mod remedy;
mod report;
#[cfg(test)]
mod tests;

pub use kind::{DiagnosticKind, Impact};
pub use remedy::{Action, Remedy};
pub use report::Diagnostic;
