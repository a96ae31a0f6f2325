//! The sink's preview shows SQL that the server accepts, and needs no server.

use super::world::{Class, connector, int, record, row, tombstone};
use crate::server::Server;
use levada_connector_api::PreviewLimits;
use std::time::Duration;

#[levada_server_test::needs_server]
#[test]
fn previews_tables_and_statements_without_writing() {
    let server = Server::start();
    let keys =
        [("insert.mode", "upsert"), ("pk.mode", "record_key"), ("delete.enabled", "true"), ("auto.create", "true")];
    let records = [row(0, 1, "a"), tombstone(1, 1), row(2, 2, "b"), row(3, 3, "\0"), record(4, &[], &[int("id", 1)])];
    let limits = PreviewLimits::new(10, 1 << 20, Duration::from_secs(60));
    let writes = connector(Class::Confluent).preview(&server.sink_config(&keys), &records, &limits).unwrap().unwrap();
    assert_eq!(server.sql("SELECT to_regclass('t') IS NULL"), "t");
    let [upsert, delete, invalid, keyless] = &writes[..] else { panic!("{writes:?}") };
    assert_eq!((&*upsert.records, &*upsert.target), (&[0, 2][..], "t"));
    let (create, statement) = upsert.detail.rsplit_once('\n').unwrap();
    server.sql(&format!(
        "{create} PREPARE u AS {statement}; PREPARE d AS {}; EXECUTE u('{{1,2}}', '{{a,b}}'); EXECUTE d('{{1}}')",
        delete.detail
    ));
    assert_eq!(server.sql("SELECT id || name FROM t"), "2b");
    assert!(
        invalid.error.as_ref().unwrap().contains("column name") && keyless.error.as_ref().unwrap().contains("no key")
    );
}
