//! Integration tests of the client, in one executable.

mod cluster;
mod producer_faults;
