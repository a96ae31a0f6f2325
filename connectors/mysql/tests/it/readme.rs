//! The key table in the reference matches the connector's definition.

use levada_connector_api::{SourceConnector, testkit::key_reference};
use levada_connector_mysql::MySqlSource;
use std::{fs, path::Path};

/// Set to write the table instead of comparing it.
const WRITE: &str = "LEVADA_WRITE_README";

#[test]
fn the_reference_has_every_key() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/connectors/mysql.md");
    let page = fs::read_to_string(&path).unwrap();
    let expected = key_reference(&page, [("levada.MySqlSource", &MySqlSource::mysql().info().config_def)]);
    if std::env::var_os(WRITE).is_some() {
        fs::write(path, expected).unwrap();
        return;
    }
    assert_eq!(page, expected, "run this test with {WRITE}=1 to write it");
}
