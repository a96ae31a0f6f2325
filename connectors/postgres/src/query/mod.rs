//! PostgreSQL's part of the query source, for databases without the permission for logical replication.
//!
//! The connector, its tasks and its offsets are in `levada_connector_jdbc::query`. When the [`reader`] polls a
//! table, [`columns`] describes the result, [`mapping`] chooses the schemas, [`fence`] finds the safe upper bound,
//! [`probe`] looks for a recreated table, [`statement`] builds the SQL, and [`rows`] decodes the output of COPY.
//! [`idle`] skips all that while the table is unchanged.

mod blocking;
mod check;
mod columns;
mod config;
mod driver;
mod fence;
mod idle;
mod instant;
mod mapping;
mod money;
mod obstacle;
mod open_transactions;
mod probe;
mod reader;
mod rows;
mod statement;
mod tables;
mod zone;
