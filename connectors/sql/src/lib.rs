//! A sink and a query source for MySQL, MariaDB and SQLite.
