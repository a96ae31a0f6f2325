//! The reference lists every class with its keys, and every function of the expression language.

use crate::{classes, predicate};
use levada_connector_api::ConfigDef;
use levada_expressions::function_names;
use std::{collections::BTreeMap, fmt::Write, fs, path::PathBuf};

/// Set to write the tables instead of comparing them.
const WRITE: &str = "LEVADA_WRITE_README";

fn page(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference").join(name)
}

#[test]
fn the_reference_has_the_keys_of_every_class() {
    let transforms = classes().into_iter().map(|class| (class.name, class.config_def()));
    let predicates = predicate::CLASSES.into_iter().map(|class| (class.name, class.config_def()));
    // `$Key` and `$Value` share a section.
    let mut sections = BTreeMap::<&str, (Vec<String>, ConfigDef)>::new();
    for (name, def) in transforms.chain(predicates) {
        let family = name.split('$').next().unwrap();
        sections.entry(family).or_insert((Vec::new(), def)).0.push(format!("`{name}`"));
    }
    let written = fs::read_to_string(page("transforms.md")).unwrap();
    assert_eq!(written.matches("<!-- keys: ").count(), sections.len(), "each class has one section");
    let mut expected = written.clone();
    for (family, (names, def)) in sections {
        let start = format!("<!-- keys: {family} -->\n");
        let from = expected.find(&start).unwrap_or_else(|| panic!("add a section with {start}")) + start.len();
        let to = from + expected[from..].find("<!-- end -->").unwrap();
        let mut generated = format!("Type: {}\n", names.join(", "));
        if !def.keys.is_empty() {
            write!(generated, "\n{}", def.reference().trim_start()).unwrap();
        }
        expected.replace_range(from..to, &generated);
    }
    if std::env::var_os(WRITE).is_some() {
        fs::write(page("transforms.md"), expected).unwrap();
        return;
    }
    assert!(written == expected, "run this test with {WRITE}=1 to update docs/reference/transforms.md");
}

#[test]
fn the_reference_has_every_function() {
    let written = fs::read_to_string(page("expressions.md")).unwrap();
    for name in function_names() {
        assert!(written.contains(&format!("{name}(")), "add {name} to docs/reference/expressions.md");
    }
}
