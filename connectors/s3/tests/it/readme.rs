//! The key tables in the reference match the connectors' definitions.

use levada_connector_api::{ConnectorInfo, testkit::key_reference};
use std::{fs, path::Path};

/// Set to write the tables instead of comparing them.
const WRITE: &str = "LEVADA_WRITE_README";

#[test]
fn the_references_have_the_keys_of_every_class() {
    let sources = levada_connector_s3::sources().into_iter().map(|new| new().info());
    let sinks = levada_connector_s3::sinks().into_iter().map(|new| new().info());
    let (on_s3, others): (Vec<_>, Vec<_>) = sources.chain(sinks).partition(|info| info.class.contains(".s3."));

    check("s3.md", &on_s3);
    check("gcs-and-azure.md", &others);
}

fn check(name: &str, infos: &[ConnectorInfo]) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/connectors").join(name);
    let page = fs::read_to_string(&path).unwrap();
    let classes = infos.iter().map(|info| (info.aliases.last().unwrap().as_str(), &info.config_def));
    let expected = key_reference(&page, classes);

    if std::env::var_os(WRITE).is_some() {
        fs::write(path, expected).unwrap();
        return;
    }
    assert_eq!(page, expected, "run this test with {WRITE}=1 to write them");
}
