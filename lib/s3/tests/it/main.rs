//! Integration tests of the S3 client, in one executable.

mod credentials;
mod regions;
