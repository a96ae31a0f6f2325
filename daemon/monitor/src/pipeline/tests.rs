//! The notes of typical pipelines, and that each remedy clears its note.

use super::{End, Profile, Topology, Wiring, check, connect, hiding, imported_output};
use levada_connect::{plugin::InputFilter, worker::WorkerOptions};
use levada_connector_api::{
    Action, Config, ConfigDef, ConnectorKind, Declaration, Diagnostic, DiagnosticKind, Severity,
    config::{Importance, Key, Type},
};
use std::sync::Arc;

const UNWRAP: &str = "transforms=u transforms.u.type=io.debezium.transforms.ExtractNewRecordState";

fn config(text: &str) -> Config {
    text.split_whitespace()
        .map(|pair| pair.split_once('=').unwrap())
        .map(|(key, value)| (key.into(), value.into()))
        .collect()
}

pub(super) fn end(kind: ConnectorKind, declaration: Declaration, keys: &str) -> End {
    let config = config(keys);
    End::new(Arc::new(Profile::new(kind, declaration, &WorkerOptions::default(), &config, &config)), Vec::new())
}

#[test]
fn only_another_connector_withdraws_the_advice_to_drop_an_object() {
    let user = |name: &str| {
        let mut declared = Declaration::default();
        declared.server_objects.push("publication p".to_owned());
        end(ConnectorKind::Source, declared, &format!("name={name}"))
    };
    let idle = Diagnostic::note("idle").with_kind(DiagnosticKind::IDLE_OBJECT).with_occurrence("publication p");
    let reporter =
        End::new(user("a").profile, vec![idle.with_remedy(levada_connector_api::Remedy::sql("Run", "DROP"))]);

    assert_eq!(check(std::slice::from_ref(&reporter))[0][0].remedies.len(), 1);
    assert!(check(&[reporter, user("b")])[0][0].remedies.is_empty());
}

fn source(keys: &str) -> End {
    let mut declared = Declaration::default();
    (declared.writes_keys, declared.writes_delete_events) = (true, true);
    declared.writes_tombstones = !keys.contains("tombstones.on.delete=false");
    end(ConnectorKind::Source, declared, &format!("name=shop topic.prefix=shop. {keys}"))
}

fn sink(keys: &str) -> End {
    let mut declared = Declaration::default();
    declared.fails_on_tombstones = keys.contains("nulls=fail").then(|| vec![("nulls".into(), "ignore".into())]);
    declared.fails_on_tombstones.iter_mut().filter(|_| keys.contains("class=keyless")).for_each(Vec::clear);
    end(ConnectorKind::Sink, declared, &format!("name=lake topics=shop.public.orders {keys}"))
}

#[test]
fn a_log_of_flattened_events_is_not_kept_by_key() {
    let keeps = |(of_records, of_events), transform: &str| {
        let mut declared = Declaration::default();
        (declared.rows.upserts_records, declared.rows.upserts_events) = (of_records, of_events);
        let source = source(&format!("transforms=a transforms.a.type={transform}"));
        end(ConnectorKind::Sink, declared, "").profile.keeps_by_key(Some(&source.profile))
    };
    let sinks = [(true, false), (false, true), (false, false)];
    for flatten in ["io.debezium.transforms.ExtractNewRecordState", "DebeziumTransform"] {
        assert_eq!(sinks.map(|sink| keeps(sink, flatten)), [true, false, false]);
    }
    assert_eq!(sinks.map(|sink| keeps(sink, "com.example.Unknown")), [true, true, false]);
}

#[test]
fn a_source_marks_its_refills_only_if_the_marks_pass_its_transforms() {
    let marks = |keys: &str| {
        let mut declared = Declaration::default();
        declared.rows.marks_refills = true;
        end(ConnectorKind::Source, declared, keys).profile.declaration.rows.marks_refills
    };

    assert!(marks(""));
    assert!(marks("transforms=m transforms.m.type=MaskField$Value transforms.m.fields=ts_ms"));
    assert!(!marks(UNWRAP));
    assert!(!marks("transforms=j transforms.j.type=com.example.InsertHeader"));
}

fn kinds(found: &[Diagnostic]) -> Vec<&str> {
    found.iter().filter(|one| one.has_impact()).map(|one| one.kind.name()).collect()
}

/// The settings of all remedies.
fn settings(found: &[Diagnostic]) -> String {
    let words = found.iter().flat_map(|one| &one.remedies).flat_map(|remedy| match &remedy.action {
        Action::Command(words) => words.clone(),
        other => panic!("{other}"),
    });
    words.filter(|word| word.contains('=')).collect::<Vec<_>>().join(" ")
}

#[test]
fn converters_that_do_not_match_get_the_settings_of_the_source() {
    let plain = "value.converter=JsonConverter value.converter.schemas.enable=false";
    for (writes, reads, is_wrong) in [
        ("", "", false),
        (plain, "", true),
        ("", plain, true),
        ("key.converter=AvroConverter value.converter=AvroConverter", "", true),
        ("key.converter=AvroConverter", "", true),
        ("value.converter=AvroConverter", "value.converter=ProtobufConverter", true),
        ("value.converter=AvroConverter", "value.converter=StringConverter", true),
        ("key.converter=AvroConverter", "key.converter=StringConverter", false),
        ("value.converter=AvroConverter", "value.converter=ByteArrayConverter", false),
        ("value.converter=StringConverter", plain, false),
        ("value.converter=com.example.Own", "", false),
        (plain, "consumer.override.bootstrap.servers=other:9092", false),
        (plain, r"topics= topics.regex=shop\.public\..*", true),
    ] {
        let found = check(&[source(writes), sink(reads)]).remove(1);
        assert_eq!(kinds(&found), Vec::from_iter(is_wrong.then_some("converter_mismatch")), "{writes} -> {reads}");
        assert_eq!(check(&[source(writes), sink(&format!("{reads} {}", settings(&found)))])[1], []);
    }
}

#[test]
fn the_remedy_for_an_imported_topic_also_sets_the_key_converter() {
    let import = || source("preset=table input.path=in key.converter=StringConverter value.converter=AvroConverter");

    for reads in ["", "value.converter=AvroConverter"] {
        let remedy = settings(&check(&[import(), sink(reads)]).remove(1));
        assert!(remedy.contains("key.converter=org.apache.kafka.connect.storage.StringConverter"), "{remedy}");
        assert_eq!(check(&[import(), sink(&format!("{reads} {remedy}"))])[1], []);
    }
}

#[test]
fn tombstones_are_followed_through_both_chains() {
    let filter = "transforms=f transforms.f.type=Filter transforms.f.predicate=p predicates=p predicates.p.type=RecordIsTombstone";
    let rewrite = &format!("{UNWRAP} transforms.u.delete.tombstone.handling.mode=rewrite");
    for (writes, reads, fails) in [
        ("", "", true),
        ("tombstones.on.delete=false", "", false),
        ("tombstones.on.delete=false", UNWRAP, true),
        (UNWRAP, "", true),
        (UNWRAP, filter, false),
        (rewrite, UNWRAP, false),
        ("", rewrite, false),
        ("", &format!("{filter} transforms.f.negate=true"), true),
        ("", "errors.tolerance=all", false),
    ] {
        let found = check(&[source(writes), sink(&format!("nulls=fail {reads}"))]).remove(1);
        assert_eq!(kinds(&found), Vec::from_iter(fails.then_some("tombstones_fail_sink")), "{writes} -> {reads}");
    }
    let run = |more: &str| check(&[source(""), sink(&format!("class=keyless nulls=fail {UNWRAP} {more}"))]).remove(1);
    let remedy = settings(&run(""));
    assert!(remedy.starts_with("transforms=u,tombstones ") && run(&remedy).is_empty(), "{remedy}");
}

#[test]
fn nulls_are_reported_at_each_end_that_replaces_them() {
    let run = |writes: &str, reads: &str| {
        let warnings = vec![Diagnostic::note("column a").with_kind(DiagnosticKind::NULLABLE_DEFAULT)];
        check(&[End { warnings, ..source(writes) }, sink(reads)])
    };
    let json = "value.converter=JsonConverter value.converter.replace.null.with.default=true";
    let avro = "value.converter=AvroConverter";
    let confluent = &format!("{avro} value.converter.ignore.default.for.nullables=false");
    let replacing = &format!("{UNWRAP} transforms.u.replace.null.with.default=true");
    for (writes, reads, expected) in [
        ("", "", [0, 0]),
        ("", UNWRAP, [0, 0]),
        (json, json, [1, 1]),
        ("", replacing, [0, 1]),
        (avro, &format!("{avro} {UNWRAP}"), [0, 0]),
        (confluent, confluent, [1, 0]),
        (avro, &format!("{avro} {replacing}"), [0, 1]),
    ] {
        let found = run(writes, reads);
        assert_eq!([0, 1].map(|end| kinds(&found[end]).len()), expected, "{writes} -> {reads}");
        let fixed = run(&format!("{writes} {}", settings(&found[0])), &format!("{reads} {}", settings(&found[1])));
        assert_eq!(fixed.concat(), []);
    }
}

#[test]
fn protobuf_without_optional_fields_is_reported() {
    let protobuf = "value.converter=ProtobufConverter";
    let run = |more: &str| check(&[source(&format!("{protobuf} {more}"))]).remove(0);
    assert_eq!(run(""), []);

    let found = run("value.converter.optional.for.nullables=false");
    assert_eq!(kinds(&found), ["null_becomes_default"]);
    assert_eq!(settings(&found), "value.converter.optional.for.nullables=true");
    assert_eq!([run(&settings(&found)), run("value.converter.wrapper.for.nullables=true")].concat(), []);
}

#[test]
fn a_mistyped_topic_is_a_note_but_an_empty_table_is_not() {
    let shop = End { table_topics: vec!["shop.public.orders".into()], ..source("") };
    let run = |shop: &End, keys: &str| check(&[shop.clone(), End { topics: Some(Vec::new()), ..sink(keys) }]).remove(1);
    for right in ["", "topics= topics.regex=shop.*"] {
        assert!(kinds(&run(&shop, right)).is_empty() && kinds(&run(&source(""), right)).is_empty(), "{right}");
    }
    for wrong in ["topics=shop.orders", "topics=orders", "topics=shop.public.order"] {
        let found = run(&shop, wrong);
        assert_eq!(kinds(&found), ["unwritten_topic"]);
        assert!(found[0].message.ends_with("did you mean shop.public.orders?"), "{found:?}");
    }
    assert_eq!(kinds(&run(&shop, "topics= topics.regex=orders")), ["unwritten_topic"]);
}

#[test]
fn only_a_misspelled_key_that_would_hide_data_degrades() {
    let keys = [
        "column.exclude.list",
        "column.include.list",
        "column.mask.with.(d+).chars",
        "column.mask.hash.([^.]+).with.salt.(.+)",
    ];
    let def = ConfigDef {
        keys: keys.map(|key| Key::new(key, Type::List, Importance::Low, "")).into(),
        ..ConfigDef::default()
    };
    let run = |text: &str| {
        let stored = config(text);
        let unknown = def.unknown_keys(&stored, |key| key.starts_with("transforms"));
        hiding::notes("shop", &stored, &keys.map(str::to_owned), unknown).remove(0)
    };
    for typo in ["columns.exclude.list", "column.exclude", "exclude.columns", "COLUMN_EXCLUDE_LIST", "column.excluded"]
    {
        let found = run(&format!("{typo}=card"));
        assert_eq!(
            (found.severity, settings(&[found]).as_str()),
            (Severity::Degraded, "column.exclude.list=card"),
            "{typo}"
        );
    }
    assert_eq!(run("column.mask.with.5.char=card").severity, Severity::Degraded);
    let hashed = run("columns.mask.hash.SHA-256.with.salt.pepper=card");
    assert!(hashed.severity == Severity::Degraded && !format!("{hashed:?}").contains("pepper"), "{hashed:?}");
    assert!(!run("column.propagate.types=card").has_impact());
    assert!(!run("columns.exclude.list=card column.exclude.list=card").has_impact());
    let replace = "transforms.r.type=org.apache.kafka.connect.transforms.ReplaceField$Value";
    assert_eq!(
        settings(&[run(&format!("transforms=r {replace} transforms.r.exlude=card"))]),
        "transforms.r.exclude=card"
    );
    assert_eq!(settings(&[run(&format!("{replace} transforms.r.exclude=card"))]), "transforms=r");
}

#[test]
fn no_command_for_an_unknown_key_captures_less_than_was_meant() {
    let run = |namespace: &str, text: &str| {
        let lists =
            ["column", "table", namespace].map(|of| ["include", "exclude"].map(|rule| format!("{of}.{rule}.list")));
        let lists = lists.concat();
        let keys = lists.iter().map(|key| Key::new(key, Type::List, Importance::Low, "")).collect();

        let stored = config(text);
        let unknown = ConfigDef { keys, ..ConfigDef::default() }.unknown_keys(&stored, |_| false);
        hiding::notes("shop", &stored, &lists, unknown).remove(0)
    };

    for (namespace, harmless) in [
        ("schema", "database.include.list=postgres"),
        ("schema", "database.exclude.list=postgres"),
        ("schema", "collection.include.list=shop.orders"),
        ("schema", "include.schema.comments=true"),
        ("database", "schema.include.list=public"),
    ] {
        let found = run(namespace, harmless);
        assert!(!found.has_impact(), "{found:?}");
        assert!(found.remedies.is_empty(), "{found:?}");
    }

    for doubtful in
        ["topic.include.list=p.s.t", "table.enclude.list=s.t", "table.include.types=s.t", "tables.include.list=orders"]
    {
        let found = run("schema", doubtful);
        assert_eq!(found.severity, Severity::Degraded, "{found:?}");
        assert!(found.remedies.is_empty(), "{found:?}");
    }

    assert_eq!(settings(&[run("schema", "field.exclude.list=s.t.card")]), "column.exclude.list=s.t.card");
    assert_eq!(settings(&[run("database", "schema.exclude.list=audit")]), "database.exclude.list=audit");

    for typo in ["tables.include.list", "table.inlcude.list", "tableIncludeList", "include.tables"] {
        assert_eq!(settings(&[run("schema", &format!("{typo}=s.t"))]), "table.include.list=s.t", "{typo}");
    }
}

#[test]
fn a_change_log_is_degraded_unless_the_user_has_configured_what_its_source_omits() {
    for (writes, reads, expected) in [
        ("", "preset=changes", Some(Severity::Degraded)),
        ("preset=changes", "preset=changes", Some(Severity::Note)),
        ("", "", None),
    ] {
        let mut declared = Declaration::default();
        declared.change_log_needs.push(("skipped.operations".into(), "none".into()));
        let source = end(ConnectorKind::Source, declared, &format!("name=shop topic.prefix=shop. {writes}"));

        let found = check(&[source, sink(reads)]).remove(1);

        assert_eq!(found.first().map(|report| report.severity), expected, "{writes} -> {reads}");
    }
}

#[test]
fn a_source_that_cannot_name_its_files_is_reported_only_to_its_own_sinks() {
    let profile = |kind, keys: &str| {
        let keys = config(keys);
        Profile::new(kind, Declaration::default(), &WorkerOptions::default(), &keys, &keys)
    };
    let files = |keys: &str| Profile {
        example_file: Some("/lake/${topic}/1".to_owned()),
        ..profile(ConnectorKind::Sink, keys)
    };
    let input_files = Some(InputFilter::failing("it has crashed"));
    let inbox = Profile { input_files, ..profile(ConnectorKind::Source, "name=inbox topic=rows") };

    assert_eq!(imported_output(&inbox, &[], &files("name=other topics=clicks")).unwrap(), None);

    let ends = [inbox, files("name=lake topics=rows")].map(|profile| End::new(Arc::new(profile), Vec::new()));
    let messages: Vec<_> = check(&ends).concat().into_iter().map(|found| found.message).collect();
    assert_eq!(messages, ["source inbox could not check whether it reads the files of sink lake: it has crashed"]);
}

#[test]
fn the_wiring_has_the_declared_prefix_of_a_cdc_source_and_guesses_only_without_a_profile() {
    let prefix = |keys: &str, declared: Option<&str>| {
        let mut declaration = Declaration::default();
        declaration.cdc_prefix = declared.map(str::to_owned);
        let ends = Vec::from_iter(declared.map(|_| end(ConnectorKind::Source, declaration, keys)));

        let wiring = Wiring::new("shop".to_owned(), config(keys), true, Vec::new());
        connect(vec![wiring], &Topology::of(&ends)).remove(0).cdc_prefix
    };

    assert_eq!(prefix("name=shop server=own", Some("own")).as_deref(), Some("own"));
    assert_eq!(prefix("name=shop topic.prefix=shop database.hostname=db", None).as_deref(), Some("shop"));
    assert_eq!(prefix("name=shop topic.prefix=shop connection.url=jdbc:x", None), None);
}
