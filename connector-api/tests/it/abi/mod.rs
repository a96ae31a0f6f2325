//! The plugin interface: the batch layout, the header, and connectors called through their tables.

mod arbitrary;
mod batch;
mod c_connector;
mod calls;
mod extensions;
mod header;
mod packed;
mod presets;
mod rejected;
mod rust_connector;
mod shims;
mod source_scans;
mod table_stops;
mod transforms;
