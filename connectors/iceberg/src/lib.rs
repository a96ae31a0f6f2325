//! An Iceberg sink with the keys of Apache's and Tabular's sinks, with upserts and deletes.
