//! The query source's preview.

use super::world::{CONFLUENT, connector, ids};
use crate::server::Server;
use levada_connector_api::PreviewLimits;
use std::time::Duration;

#[levada_server_test::needs_server]
#[test]
fn previews_the_first_rows_without_writing() {
    let server = Server::start();
    server.sql("CREATE TABLE a (id serial); CREATE TABLE b (id serial); INSERT INTO a VALUES (2), (1); INSERT INTO b VALUES (4), (3)");
    let limits = PreviewLimits::new(3, 1 << 20, Duration::from_secs(60));
    let preview = |keys: &[_]| connector(CONFLUENT).preview(&server.query_config(keys), &limits);
    let records = preview(&[("mode", "incrementing")]).unwrap().unwrap();
    assert_eq!((ids(&records), &*records[2].topic), (vec![1, 2, 3], "p-b"));
    let error = preview(&[("mode", "bulk"), ("query", "SELECT nextval('a_id_seq') AS id")]).unwrap_err();
    assert!(error.message.contains("read-only"), "{error}");
}
