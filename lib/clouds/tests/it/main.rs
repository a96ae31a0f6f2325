//! One contract for all backends, on moto, MinIO, Azurite and fake-gcs-server; and credentials, on mocks. All servers listen
//! on loopback.

mod contract;
mod credentials;
mod emulator;
mod faults;
mod gcs_sessions;
mod mock;
