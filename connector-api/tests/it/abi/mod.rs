//! The plugin interface: the batch layout, the header, and connectors called through their tables.

mod arbitrary;
mod batch;
mod c_connector;
mod header;
mod packed;
mod rejected;
mod rust_connector;
mod shims;
mod transforms;
mod v10;
mod v7;
mod v8;
mod v9;
