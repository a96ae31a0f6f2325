//! Apache Iceberg tables: metadata, manifests, data files, commits, catalogs and maintenance.
