//! The formats of connector files, and how directories are read.

use super::{parse::parse, *};
use crate::cli::output::yaml as render;
use levada_connect::store::TargetState;
use serde_json::json;
use std::{fs, os::unix::fs::symlink};

fn value<'a>(definition: &'a Definition, key: &str) -> &'a str {
    definition.config[key].as_deref().unwrap()
}

fn names(all: &[Definition]) -> Vec<&str> {
    all.iter().map(|one| one.name.as_str()).collect()
}

#[test]
fn every_format_gives_the_same_definition() {
    for (origin, text) in [
        ("a.json", r#"{"name": "n", "config": {"tasks.max": 1}}"#),
        ("a.json", "\u{feff}[{\"name\": \"n\", \"tasks.max\": \"1\"}]"),
        ("a.properties", "# a comment\nname=n\ntasks.max = 1\n"),
        ("a.yaml", "name: n\nconfig:\n  tasks.max: 1\n"),
        ("a.YML", "name: n\ntasks.max: 1\n"),
        ("a.yaml", "{name: n, config: {tasks.max: 1}}"),
        ("standard input", "name: n\nconfig:\n  tasks.max: 1\n"),
        ("standard input", "- name: n\n  config:\n    tasks.max: 1\n"),
        ("standard input", "name: n\ntasks.max: 1\n"),
    ] {
        let all = parse(origin, text).unwrap();
        assert_eq!((names(&all), value(&all[0], "tasks.max"), all[0].config.len()), (vec!["n"], "1", 2), "{text}");
    }
}

#[test]
fn yaml_scalars_keep_their_text() {
    let scalars = [
        "007",
        "no",
        "Yes",
        "off",
        "1.10",
        "1e3",
        "0x1F",
        "0o17",
        "1_000",
        "+1",
        ".inf",
        "null",
        "~",
        "",
        "2026-12-26",
        "12:30:45",
        "99999999999999999999999999",
        "${env:PASSWORD}",
        "a,b",
    ];
    for text in scalars {
        for file in [format!("name: 007\nconfig:\n  k: {text}\n  on: x\n"), format!("name: 007\nk: {text}\non: x\n")] {
            let all = parse("a.yaml", &file).unwrap();
            assert_eq!((names(&all), value(&all[0], "k"), value(&all[0], "on")), (vec!["007"], text, "x"));
        }
    }
}

#[test]
fn rendered_yaml_reads_back_unchanged() {
    for text in
        ["", " a ", "a\nb\n", "#x", "a: b", "'\"\\", "[hidden]", "null", "\u{85}\u{2028}\u{feff}\0\t", "ü😀", "<<"]
    {
        let file = render(&json!([{ "name": "n", "config": { "k": text, text: "v" } }]));
        let all = parse("standard input", &file).unwrap();
        assert_eq!((value(&all[0], "k"), value(&all[0], text)), (text, "v"), "{file}");
    }
}

#[test]
fn yaml_has_documents_anchors_and_states() {
    let text = "x-common: &common\n  a: 01\n  b: 2\nname: one\nstate: Paused\nconfig:\n  <<: *common\n  b: 3\n---\n---\n\
                name: two\ninitial_state: stopped\nconfig: {}\n";
    let all = parse("a.yaml", text).unwrap();
    assert_eq!((names(&all), value(&all[0], "a"), value(&all[0], "b")), (vec!["one", "two"], "01", "3"));
    assert_eq!((all[0].state, all[1].state), (Some(TargetState::Paused), None));
    assert_eq!(all[1].initial_state, Some(TargetState::Stopped));
}

#[test]
fn the_observed_state_of_a_report_is_not_desired() {
    let report =
        json!({"name": "n", "type": "sink", "health": "FAILED", "state": "FAILED", "config": {}, "topics": ["t"]});
    for text in [report.to_string(), render(&report)] {
        assert_eq!(parse("standard input", &text).unwrap()[0].state, None);
    }
}

#[test]
fn errors_name_the_file_and_the_key_but_no_secret() {
    for (origin, text, expected) in [
        ("a.yaml", "name: n\nconfig:\n  password: hush\n  topics: [a, b]\n", "`topics` must be a scalar"),
        ("a.yaml", "name: n\nconfig:\n  password: hush\n  password: hush\n", "password"),
        ("a.yaml", "name: n\nconfig:\n  password: hush\n bad\n", "line"),
        ("a.yaml", "name: n\nstat: paused\nconfig: {}\n", "`stat`"),
        ("a.yaml", "name: n\nstate: off\nconfig: {}\n", "running, paused or stopped"),
        ("a.yaml", "name: n\nconfig:\n  password: !hush\n", "line 3 starts with !"),
        ("a.yaml", "name: n\nconfig:\n  condition: !has(value.a) && value.b\n", "line 3 starts with !"),
        ("a.yaml", "name: n\nconfig:\n  condition: ! value.a\n", "line 3 starts with !"),
        ("a.yaml", "password=hush\n", "expected a connector"),
        ("a.json", r#"{"name": "n", "state": 1, "config": {}}"#, "running, paused or stopped"),
        ("a.json", r#"{"name": "n", "config": {"name": "m"}}"#, "name is `n`, but config.name is `m`"),
        ("a.yaml", "name: n\nconfig:\n  name: m\n", "name is `n`, but config.name is `m`"),
        ("a.json", "{", "invalid JSON"),
        ("a.json", "", "invalid JSON"),
        ("a.json", "[1]", "object"),
    ] {
        let message = parse(origin, text).unwrap_err().to_string();
        assert!(message.starts_with(origin) && message.contains(expected) && !message.contains("hush"), "{message}");
    }
    assert!(parse("a.yaml", &"- ".repeat(100_000)).is_err());
}

#[test]
fn a_hidden_value_keeps_the_stored_one_and_needs_one() {
    let definition = parse("a", "name=n\npassword=[hidden]").unwrap().remove(0);
    let stored = [("password".to_owned(), Some("hush".to_owned()))].into();
    assert_eq!(definition.with_stored_secrets(Some(&stored)).unwrap()["password"].as_deref(), Some("hush"));
    assert!(matches!(definition.with_stored_secrets(None), Err(LoadError::NoStoredSecret { .. })));
}

#[test]
fn an_empty_file_is_rejected_and_the_last_named_file_wins() {
    let home = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        fs::write(home.path().join(name), text).unwrap();
        home.path().join(name)
    };
    for (name, text) in [("a.yaml", ""), ("a.yaml", "# name: a\n---\n"), ("a.json", "[]")] {
        let paths = [file(name, text)];
        assert!(load(&paths, EmptyFiles::Reject).unwrap_err().to_string().contains("defines no connector"), "{text}");
        assert_eq!(load(&paths, EmptyFiles::Skip).unwrap(), []);
    }
    let all =
        load(&[file("a.yaml", "name: a\nk: 1\n"), file("b.yaml", "name: a\nk: 2\n")], EmptyFiles::Reject).unwrap();
    assert_eq!((names(&all), value(&all[0], "k")), (vec!["a"], "2"));
    let twice = [file("a.yaml", "name: a\n---\nname: a\n")];
    assert!(matches!(load(&twice, EmptyFiles::Reject), Err(LoadError::Duplicate { .. })));
}

#[test]
fn reads_directories_as_kubernetes_mounts_them() {
    let home = tempfile::tempdir().unwrap();
    let (root, paths) = (home.path(), [home.path().to_owned()]);
    assert_eq!(load(&paths, EmptyFiles::Reject).unwrap(), []);
    for directory in ["..data", "team"] {
        fs::create_dir(root.join(directory)).unwrap();
    }
    fs::write(root.join("..data/a.yaml"), "name: a\nconfig: {}\n").unwrap();
    symlink("..data/a.yaml", root.join("a.yaml")).unwrap();
    fs::write(root.join("team/b.properties"), "name=b").unwrap();
    fs::write(root.join("README.md"), "text").unwrap();
    fs::write(root.join("sink.schema.json"), "{}").unwrap();
    assert_eq!(names(&load(&paths, EmptyFiles::Reject).unwrap()), ["a", "b"]);

    fs::write(root.join("z.json"), r#"{"name": "b"}"#).unwrap();
    assert!(matches!(load(&paths, EmptyFiles::Reject), Err(LoadError::Duplicate { name, .. }) if name == "b"));
    fs::write(root.join("z.json"), "{}").unwrap();
    assert!(load(&paths, EmptyFiles::Reject).unwrap_err().to_string().contains("\"name\""));
    assert_eq!(load_one(&root.join("z.json")).unwrap().name, "");
    symlink(".", root.join("loop")).unwrap();
    assert!(load(&paths, EmptyFiles::Reject).unwrap_err().to_string().contains("symbolic links"));
}
