//! Rules through renames, swaps, backlogs and restarts.

use super::*;
use crate::{config::CaptureConfig, filter::Filters, mask::Mask, pattern::Choice};
use levada_connector_api::{Config, ConnectorConfig, Schema, SchemaType, Severity};

const MASK: (&str, &str) = ("column.mask.with.3.chars", "s.t.email");
const T: QualifiedName<'static> = ("s", "t");

fn redaction(keys: &[(&str, &str)]) -> Redaction {
    let raw: Config = keys
        .iter()
        .chain(&[("topic.prefix", "p")])
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
        .collect();
    Filters::new(&CaptureConfig::parse(&raw).unwrap(), Choice::default(), |_, _| false).with_masks(&raw).redaction
}

/// A dropped column is written as `-`.
fn table(id: u64, name: &str, columns: &str) -> SeenTable {
    let column =
        |(name, number): (&str, _)| SeenColumn { number, name: name.to_owned(), is_text: true, is_optional: false };
    let columns = columns.split(' ').zip(1..).filter(|(name, _)| *name != "-").map(column).collect();
    SeenTable { id, namespace: "s".to_owned(), name: name.to_owned(), root: None, columns }
}

fn unnumbered(columns: &str) -> Vec<SeenColumn> {
    table(0, "", columns).columns.into_iter().map(|column| SeenColumn { number: 0, ..column }).collect()
}

/// `.` is clear, `*` masked, `?` withheld and `x` excluded.
fn shown(treatments: &[Treatment]) -> String {
    let sign = |it: &Treatment| match (it.is_intact(), it.is_sent, it.is_withheld) {
        (true, ..) => '.',
        (_, true, _) => '*',
        (.., true) => '?',
        _ => 'x',
    };
    treatments.iter().map(sign).collect()
}

fn announced(redaction: &Redaction, id: u64, name: &str, columns: &str) -> String {
    shown(&redaction.announced(id, ("s", name), &columns.split(' ').collect::<Vec<_>>()))
}

#[test]
fn a_backlog_hides_a_column_under_names_that_no_scan_saw() {
    for (before, then, now, expected) in [
        ("id email n", "id tmp m", "id mail k", ".*."),
        ("id email n", "id n email", "id email n", ".**"),
        ("id email", "id old email", "id - email", ".?*"),
        ("id a email n", "id a tmp n", "id - mail n", "..?."),
        ("id a email n", "id email new", "id - mail n", ".*."),
        ("id email n", "id n", "id - m", ".."),
        ("id", "id", "id email", "."),
    ] {
        let redaction = redaction(&[MASK]);
        redaction.observe(&[table(1, "t", before)], None);
        redaction.observe(&[table(1, "t", now)], None);
        assert_eq!(announced(&redaction, 1, "t", then), expected, "{before} / {then} / {now}");
    }
}

#[test]
fn a_dropped_table_may_have_changed_after_its_last_scan() {
    let redaction = redaction(&[MASK]);
    redaction.observe(&[table(1, "t", "id a email")], None);
    redaction.observe(&[], Some(1));
    assert_eq!([announced(&redaction, 1, "u", "id email"), announced(&redaction, 1, "t", "id mail")], [".*", ".?"]);
}

#[test]
fn a_match_that_only_the_stream_showed_is_remembered() {
    let redaction = redaction(&[MASK]);
    redaction.observe(&[table(1, "t", "id mail")], None);
    assert_eq!([announced(&redaction, 1, "t", "id email"), announced(&redaction, 1, "t", "id mail")], [".*", ".*"]);
}

#[test]
fn a_rule_stays_until_it_is_changed_and_a_weaker_one_does_not_replace_it() {
    let first = redaction(&[MASK]);
    first.observe(&[table(1, "t", "id email"), table(2, "other", "id")], None);
    first.observe(&[table(1, "u", "id mail")], None);
    let offsets = first.take_unstored("p");
    assert!(offsets.len() == 1 && offsets[0].1["levada_retained"] == true);
    let mask = |keys: &[(&str, &str)], kind| {
        let next = redaction(keys);
        next.load("p", &offsets);
        next.numbered(1, ("s", "u"), 2, "mail").mask(None, &mut Schema::new(kind))
    };
    assert_eq!(
        mask(&[MASK, ("column.truncate.to.99.chars", ".*")], SchemaType::String),
        Some(Mask::Fixed("***".to_owned()))
    );
    assert_eq!(mask(&[MASK], SchemaType::Bytes), Some(Mask::Null));
    assert_eq!(mask(&[(MASK.0, "s.t.other")], SchemaType::String), None);
}

#[test]
fn swapped_tables_and_detached_partitions_keep_the_rules() {
    let redaction = redaction(&[MASK]);
    redaction.observe(&[table(1, "t", "id email"), SeenTable { root: Some(1), ..table(9, "part", "email id") }], None);
    redaction.observe(&[table(1, "t", "id mail"), table(9, "part", "email id")], None);
    assert_eq!(announced(&redaction, 9, "part", "email id"), "*.");
    redaction.observe(&[table(2, "t", "mail id n"), table(1, "old", "id mail")], None);
    assert_eq!([announced(&redaction, 2, "t", "mail id n"), announced(&redaction, 1, "old", "id mail")], ["*..", ".*"]);
    redaction.observe(&[table(3, "t", "id n contact")], None);
    assert_eq!(announced(&redaction, 3, "t", "id n contact"), "..?");
    let found = redaction.diagnostics();
    assert_eq!((found.len(), found[0].severity, found[0].table.as_deref()), (1, Severity::Degraded, Some("s.t")));
}

#[test]
fn statements_are_followed_for_a_table_that_was_never_described() {
    let redaction = redaction(&[MASK, ("column.exclude.list", "s.t.tax")]);
    redaction.renamed(T, ("s", "u"));
    redaction.altered(("s", "u"), &ColumnChanges { renamed: vec![("EMAIL", "mail")], ..ColumnChanges::default() });
    redaction.described(("s", "u"), &unnumbered("id mail tax"), &[]);
    let treated = |columns| shown(&redaction.treatments(("s", "u"), &unnumbered(columns)));
    assert_eq!([treated("id mail tax n"), treated("id mail n")], [".*x.", ".*?"]);
    redaction
        .altered(("s", "u"), &ColumnChanges { dropped: vec!["tax"], added: vec!["n"], ..ColumnChanges::default() });
    assert_eq!(treated("id mail n"), ".*.");
}

#[test]
fn an_excluded_table_stays_excluded_unless_it_replaces_a_captured_one() {
    let redaction = redaction(&[("table.exclude.list", "s.secret,s._.*")]);
    redaction.observe(&[table(1, "secret", "id"), table(2, "t", "id"), table(3, "_new", "id")], None);
    assert!(!redaction.selects(Some(1), ("s", "vault")) && redaction.selects(Some(3), T));
    redaction.observe(&[table(1, "vault", "id"), table(2, "_old", "id"), table(3, "t", "id")], None);
    redaction.load("p", &redaction.take_unstored("p"));
    assert!(!redaction.selects(None, ("s", "vault")) && !redaction.selects(Some(1), ("s", "third")));
    assert!(redaction.selects(None, T) && redaction.selects(Some(2), T));
}

#[test]
fn a_table_that_is_renamed_and_swapped_between_two_scans_passes_its_rules_on() {
    for (columns, expected) in [("id n email more", "..*."), ("id n mail", "..?"), ("id email", "..")] {
        let redaction = redaction(&[MASK]);
        redaction.observe(&[table(1, "t", "id n email")], None);
        redaction.observe(&[], Some(1));
        redaction.observe(&[table(2, "u", columns)], None);
        assert_eq!(announced(&redaction, 2, "u", columns), expected);
        redaction.observe(&[table(2, "u", columns), table(3, "later", "id n email")], None);
        assert_eq!(announced(&redaction, 3, "later", "id n email"), "...");
    }
}
