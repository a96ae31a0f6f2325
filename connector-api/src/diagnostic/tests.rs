//! Rendering, identity and encoding of diagnostics.

use super::*;
use crate::{Problem, Severity, abi::json};

fn resync(source: Option<&str>, tables: ResyncTables, max_deletes: Option<u64>) -> Fix {
    Fix::Resync { source: source.map(str::to_owned), tables, max_deletes }
}

fn held(table: &str) -> Diagnostic {
    Diagnostic::degraded(format!("table {table} is held"))
        .with_kind(DiagnosticKind::TABLE_HELD)
        .with_table(table)
        .with_remedy(Remedy::fix("Run", resync(Some("shop"), ResyncTables::One(table.to_owned()), Some(5))))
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

/// The fix of a remedy that arrives as JSON with these words and this member `fix`.
fn decoded(command: &str, fix: Option<serde_json::Value>) -> Option<Fix> {
    let words: Vec<_> = command.split(' ').collect();
    let mut encoded = serde_json::json!({"instruction": "Run", "action": {"command": words}});
    if let Some(fix) = fix {
        encoded["fix"] = fix;
    }

    let remedy: Remedy = serde_json::from_value(encoded).unwrap();
    assert_eq!(remedy.action.to_string(), command);
    remedy.fix
}

#[test]
fn a_remedy_of_an_earlier_release_gets_its_fix() {
    let one = |table: &str| ResyncTables::One(table.to_owned());
    let configure =
        Fix::Configure { connector: "c".into(), set: vec![("k".into(), "a=b".into())], remove: vec!["old".into()] };

    for (command, expected) in [
        ("levada resync s", Fix::resync("s", ResyncTables::Reported)),
        ("levada resync s --all", Fix::resync("s", ResyncTables::All)),
        ("levada resync SOURCE SOURCE", resync(None, one("SOURCE"), None)),
        ("levada resync --max-deletes 5 -- s --all", resync(Some("s"), one("--all"), Some(5))),
        ("levada verify s --repair", Fix::repair("s", None)),
        ("levada verify s --table -t --repair", Fix::repair("s", Some("-t"))),
        ("levada connectors config c --remove old --set k=a=b", configure),
        (
            "levada verify s --table t --repair --max-deletes 5",
            Fix::RepairWithLimit { sink: "s".into(), table: "t".into(), max_deletes: 5 },
        ),
        ("levada connectors restart c", Fix::Restart { connector: "c".into() }),
    ] {
        assert_eq!(decoded(command, None), Some(expected), "{command}");
    }
}

#[test]
fn a_command_that_does_something_else_has_no_fix() {
    for command in [
        "levada",
        "levada resync s t --dismiss",
        "levada resync s t u",
        "levada resync s t --all",
        "levada resync s --max-deletes",
        "levada resync s --max-deletes many",
        "levada verify s",
        "levada connectors restart c --failed",
        "levada why resync",
        "levada connectors config c",
        "levada connectors config c --set k",
    ] {
        assert_eq!(decoded(command, None), None, "{command}");
    }
}

#[test]
fn a_stated_fix_counts_only_if_it_is_known_and_matches_the_command() {
    let named = Fix::resync("SOURCE", ResyncTables::Reported);
    let stated = serde_json::to_value(&named).ok();
    assert_eq!(decoded("levada resync SOURCE", stated.clone()), Some(named));
    assert_eq!(decoded("levada resync SOURCE --later", stated), None);
    assert_eq!(decoded("levada rewind s", Some(serde_json::json!({"rewind": {"sink": "s"}}))), None);
}

#[test]
fn masking_reaches_every_string_of_a_fix() {
    let secret = || "hunter2".to_owned();
    for fix in [
        Fix::resync(&secret(), ResyncTables::One(secret())),
        Fix::resync(&secret(), ResyncTables::All),
        Fix::repair(&secret(), Some(&secret())),
        Fix::Configure { connector: secret(), set: vec![(secret(), secret())], remove: vec![secret()] },
    ] {
        let mut report = Diagnostic::note("n").with_remedy(Remedy::fix("Run", fix));
        report.strings_mut().for_each(|text| *text = text.replace(&secret(), "hidden"));

        let encoded = serde_json::to_string(&report).unwrap();
        assert!(!encoded.contains(&secret()), "{encoded}");
        assert_eq!(serde_json::from_str::<Diagnostic>(&encoded).unwrap(), report);
    }
}
