//! Tests of the settings as a whole.

mod kafka_files;
mod precedence;
mod reference;
