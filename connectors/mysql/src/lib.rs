//! Change data capture from MySQL and MariaDB, with the keys and events of Debezium's connectors.

#![allow(dead_code, unused_imports, reason = "the connector that uses these modules comes next")]

mod binlog;
mod datatype;
mod flavor;
mod net;
mod reader;
#[cfg(test)]
mod tests;
