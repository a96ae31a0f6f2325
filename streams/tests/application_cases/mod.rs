//! Further cases against a broker, by subject.

mod connector_topics;
mod queries;
mod watermarks;
