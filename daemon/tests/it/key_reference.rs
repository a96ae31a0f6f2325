//! The key tables in the reference match the connectors' definitions.
//!
//! A section of `common.md` names a family of classes in its marker, and gets the keys that are identical in all of
//! them. The page of each class links to its families, and lists the remaining keys.

use levada_connector_api::{ConfigDef, ConnectorInfo, SourceConnector, config::Key, testkit::key_reference};
use levada_connector_mysql::MySqlSource;
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

/// Set to write the tables instead of comparing them.
const WRITE: &str = "LEVADA_WRITE_README";
const COMMON_PAGE: &str = "common.md";
const PAGES: [&str; 7] = ["file.md", "gcs-and-azure.md", "http.md", "iceberg.md", "mysql.md", "postgres.md", "s3.md"];
/// So few keys are easier to read in place than behind a link.
const MAX_REPEATED_KEYS: usize = 8;

/// A connector without the keys of its families, and the links to those.
struct Class {
    info: ConnectorInfo,
    links: Vec<String>,
}

impl Class {
    fn is_called(&self, name: &str) -> bool {
        self.info.class == name || self.info.aliases.iter().any(|alias| alias == name)
    }
}

fn built_in_classes() -> Vec<Class> {
    let sources = [
        levada_connector_file::sources(),
        levada_connector_http::sources(),
        levada_connector_postgres::sources(),
        levada_connector_s3::sources(),
    ];
    let sinks = [
        levada_connector_file::sinks(),
        levada_connector_http::sinks(),
        levada_connector_iceberg::sinks(),
        levada_connector_postgres::sinks(),
        levada_connector_s3::sinks(),
    ];

    // MariaDB's class has no table of its own.
    let mut infos = vec![MySqlSource::mysql().info()];
    infos.extend(sources.into_iter().flatten().map(|new| new().info()));
    infos.extend(sinks.into_iter().flatten().map(|new| new().info()));
    infos.into_iter().map(|info| Class { info, links: Vec::new() }).collect()
}

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/connectors").join(name)
}

fn marker(line: &str) -> Option<&str> {
    line.strip_prefix("<!-- keys: ")?.strip_suffix(" -->")
}

fn position(classes: &[Class], name: &str) -> usize {
    classes.iter().position(|class| class.is_called(name)).unwrap_or_else(|| panic!("{name} is unknown or repeated"))
}

/// Whether `definition` has a key that the reference prints exactly like `key`.
fn has_identical(definition: &ConfigDef, key: &Key) -> bool {
    let printed = |key: &Key| ConfigDef { keys: vec![key.clone()], ..ConfigDef::default() }.reference();
    definition.key(&key.name).is_some_and(|own| printed(own) == printed(key))
}

/// Replaces the keys that all classes in `names` have in common by a link to `heading`, and returns them.
fn take_family(classes: &mut [Class], heading: &str, names: &str) -> ConfigDef {
    let members: Vec<usize> = names.split(' ').map(|name| position(classes, name)).collect();

    let mut common = classes[members[0]].info.config_def.clone();
    common.keys.retain(|key| members.iter().all(|&member| has_identical(&classes[member].info.config_def, key)));

    let anchor = heading.to_lowercase().replace('\'', "").replace(' ', "-");
    for member in members {
        let class = &mut classes[member];
        class.info.config_def.keys.retain(|key| common.key(&key.name).is_none());
        class.links.push(format!("[{heading}]({COMMON_PAGE}#{anchor})"));
    }
    common
}

fn common_page(written: &str, classes: &mut [Class]) -> String {
    let mut page = written.to_owned();
    let mut heading = "";

    for line in written.lines() {
        if let Some(title) = line.strip_prefix("## ") {
            heading = title;
        } else if let Some(names) = marker(line) {
            let keys = take_family(classes, heading, names);
            page = key_reference(&page, [(names, &keys)]);
        }
    }
    page
}

/// Generates a page, and removes its classes from `remaining`.
fn connector_page(written: &str, remaining: &mut Vec<Class>) -> String {
    let mut classes = Vec::new();
    for name in written.lines().filter_map(marker) {
        let index = position(remaining, name);
        classes.push((name, remaining.remove(index)));
    }

    let mut page = key_reference(written, classes.iter().map(|(name, class)| (*name, &class.info.config_def)));

    for (name, class) in classes.iter().filter(|(_, class)| !class.links.is_empty()) {
        let start = format!("<!-- keys: {name} -->\n");
        let links = class.links.join(" and ");
        page = page.replace(&start, &format!("{start}It has the common keys under {links}. Apart from those:\n\n"));
    }
    page
}

/// The name and the expected content of each page.
fn generate() -> Vec<(&'static str, String)> {
    let read = |name: &str| fs::read_to_string(path(name)).unwrap();
    let mut classes = built_in_classes();

    let mut pages = vec![(COMMON_PAGE, common_page(&read(COMMON_PAGE), &mut classes))];
    for name in PAGES {
        pages.push((name, connector_page(&read(name), &mut classes)));
    }

    assert_eq!(classes.first().map(|class| class.info.class.as_str()), None, "no page has a marker for this class");
    pages
}

fn rows(page: &str) -> BTreeSet<&str> {
    page.lines().filter(|line| line.starts_with("| `")).collect()
}

#[test]
fn the_reference_has_the_keys_of_every_class() {
    let pages = generate();

    for (name, expected) in &pages {
        if levada_env::process::variable(WRITE).is_some() {
            fs::write(path(name), expected).unwrap();
        }
        let written = fs::read_to_string(path(name)).unwrap();
        assert_eq!(&written, expected, "run this test with {WRITE}=1 to write {name}");
    }

    for (index, (name, page)) in pages.iter().enumerate() {
        for (other_name, other) in &pages[..index] {
            let repeated = rows(page).intersection(&rows(other)).count();
            assert!(repeated <= MAX_REPEATED_KEYS, "{name} repeats {other_name}: add a family to {COMMON_PAGE}");
        }
    }
}
