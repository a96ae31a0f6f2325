//! Tests of the whole task.
