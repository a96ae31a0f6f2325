//! PostgreSQL's part of the query source, for databases without the permission for logical replication.
//!
//! The connector, its tasks and its offsets are in `levada_connector_kit::jdbc::query`. A poll of a table by the [`reader`] goes
//! one way: [`columns`] describes the result, [`mapping`] how its values are represented, [`fence`] up to where nothing can be
//! missing, [`statement`] writes the SQL, and [`rows`] decodes COPY's lines.

mod blocking;
mod check;
mod columns;
mod config;
mod driver;
mod fence;
mod instant;
mod mapping;
mod obstacle;
mod reader;
mod rows;
mod statement;
mod tables;
