//! The connectors on a real S3 server, moto's, on the loopback. `scripts/test-seaweedfs.sh` runs them on a second one.

mod acceptance;
mod exactly_once;
mod faults;
mod known_target;
mod odd_stores;
mod order;
mod proxy;
mod sink;
mod source;
mod store;
