//! Rendering, identity and encoding of diagnostics.

use super::*;
use crate::{Problem, Severity, abi::json};

fn held(table: &str) -> Diagnostic {
    Diagnostic::degraded(format!("table {table} is held"))
        .with_kind(DiagnosticKind::TABLE_HELD)
        .with_table(table)
        .with_remedy(Remedy::levada("Run", "resync", &["shop", table], &["--max-deletes", "5"]))
}

#[test]
fn a_shell_reads_each_name_as_one_argument() {
    for name in ["Order Details; echo hello", "it's", "$(id) `id` *", "a\nb\u{85}\t", "", "~", "größe", "a\\b\"!"] {
        let command = Action::Command(["printf", "<%s>", name].map(str::to_owned).into()).to_string();
        assert!(!command.contains(char::is_control), "{command}");
        let output = std::process::Command::new("bash").args(["-c", &command]).output().unwrap();
        assert_eq!(String::from_utf8(output.stdout).unwrap(), format!("<{name}>"));
    }
}

#[test]
fn renders_the_message_and_its_remedies() {
    assert_eq!(
        held("a b").with_task(0).with_remedy(Remedy::sql("or run", "SELECT 1")).to_string(),
        "task 0: table a b is held. Run `levada resync shop 'a b' --max-deletes 5`; or run: SELECT 1"
    );
    assert_eq!(held("-x").remedies[0].action.to_string(), "levada resync --max-deletes 5 -- shop -x");
}

#[test]
fn an_id_ignores_counts_and_tasks_but_not_subjects() {
    let id = |message: &str| Diagnostic::note(message).id();
    assert_eq!(id("5 rows of t1 wait"), id("61 rows of t1 wait"));
    assert_ne!(id("5 rows of t1 wait"), id("5 rows of t2 wait"));
    assert_eq!(held("a").id(), held("a").with_task(3).id());
    assert_ne!(held("a").id(), held("b").id());
    assert_ne!(held("a").id(), held("a").with_occurrence("7").id());
}

#[test]
fn either_side_of_the_plugin_interface_may_be_older() {
    let all = [held("a").with_key("k")];
    let (problems, errors) = (Diagnostic::to_problems_json(&all), Diagnostic::to_key_errors_json(&all));
    assert_eq!(Diagnostic::from_problems_json(&problems), all);
    assert_eq!(Diagnostic::from_key_errors_json(&errors).unwrap(), all);
    assert_eq!(Problem::from_json(&problems), [Problem::degraded(all[0].to_string())]);
    assert_eq!(json::to_key_errors(&errors).unwrap()[0].message, all[0].to_string());
    assert_eq!(Diagnostic::from_problems_json(&Problem::to_json(&[Problem::note("n")])), [Diagnostic::note("n")]);
}

#[test]
fn limits_keep_the_severe_problems_and_never_cut_a_remedy() {
    let mut all = vec![Diagnostic::note("n"); 500];
    let sql = |length| Remedy::sql("run", "x".repeat(length));
    all.push(Diagnostic::stalled("s").with_remedy(sql(3000)).with_remedy(sql(1 << 20)));
    let kept = Diagnostic::bounded(all);
    assert_eq!((kept.len(), kept[0].severity, &kept[0].remedies[..]), (100, Severity::Stalled, &[sql(3000)][..]));
}
