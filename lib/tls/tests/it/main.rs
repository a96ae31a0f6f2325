//! Integration tests of the TLS library, in one executable.

mod jks;
