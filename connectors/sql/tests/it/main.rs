//! The sink and the query source on real databases: SQLite and MariaDB, and MySQL in `make test-long`.

/// Runs each of these scenarios, functions of a [`database::Database`], on every server or on every database.
macro_rules! scenarios {
    (servers: $($scenario:ident),+ $(,)?) => {
        #[levada_server_test::needs_server]
        #[test]
        fn mariadb() {
            let database = crate::database::Database::mariadb(&[]);
            $(database.reset(stringify!($scenario)); $scenario(&database);)+
        }

        #[test]
        #[ignore = "MySQL takes long to initialize"]
        fn mysql() {
            let database = crate::database::Database::mysql(&[]);
            $(database.reset(stringify!($scenario)); $scenario(&database);)+
        }
    };
    ($($scenario:ident),+ $(,)?) => {
        scenarios!(servers: $($scenario),+);

        #[test]
        fn sqlite() {
            $(eprintln!(stringify!($scenario)); $scenario(&crate::database::Database::sqlite());)+
        }
    };
}

mod access;
mod bad_rows;
mod database;
mod exactly_once;
mod idle;
mod mirror;
mod mysql_traps;
mod query;
mod query_types;
mod records;
mod recreated;
mod replay;
mod round_trip;
mod sink;
mod sqlite_source;
mod sqlite_traps;
mod time_zones;
