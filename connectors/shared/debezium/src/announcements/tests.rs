//! Migrations, as sequences of scans, changes and restarts.

use super::{Announcer, Reading, previous::of_previous};
use crate::{
    config::{CaptureConfig, EventsConfig},
    naming::Naming,
};
use levada_connector_api::{Config, ConnectorConfig as _, Schema, SchemaType, SourceRecord, Value};
use levada_connector_support::change_events::COLUMN_NAME;
use levada_table_format::{
    calls::Marking,
    records::{Family, HoldEnd, RefillMark, TableAnnouncement},
};
use levada_table_sync::{
    AnnouncementRequest, Column, ColumnNumbers, Fact, Histories, Outline, OutlineColumn, RepairEnd, Scan, Table,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// A table with the key `id`. An empty name stands for a dropped column.
fn table(id: u64, columns: &[&str]) -> Table {
    let column = |(number, name): (i32, &&str)| Column { number, name: (*name).to_owned(), ..Column::default() };
    let columns = (1..).zip(columns).filter(|(_, name)| !name.is_empty()).map(column).collect();
    Table { id, files: [(id, 1)].into(), columns, key: [1].into(), ..Table::default() }
}

fn outline(name: &str, table: &Table) -> Outline {
    let number = Arc::new(Schema::new(SchemaType::Int32));
    let column = |column: &Column| OutlineColumn {
        number: Some(column.number),
        name: column.name.clone(),
        field: column.name.clone(),
        kind: (column.type_id, column.type_modifier),
        ..OutlineColumn::default()
    };

    Outline {
        schema: "s".to_owned(),
        name: name.to_owned(),
        topic: format!("p.s.{name}").into(),
        family: Family::Postgres,
        id: Some(table.id),
        file: Some(1),
        is_file_logical: false,
        row: Arc::new(Schema::structure(table.columns.iter().map(|it| (it.name.clone(), Arc::clone(&number))))),
        key_schema: Some(Arc::new(Schema::structure([("id", Arc::clone(&number))]))),
        row_key: Some(Fact::Key(["id".to_owned()].into())),
        columns: table.columns.iter().map(column).collect(),
        streamed: None,
        catalog: Some(ColumnNumbers::of(table)),
        earlier_types: [((0, 0), ("integer".to_owned(), Schema::clone(&number)))].into(),
    }
}

/// The same table with another type in its second column.
fn converted(table: &Table) -> Table {
    let mut converted = Table { files: [(table.id, 2)].into(), ..table.clone() };
    converted.columns[1].type_id = 1700;
    converted
}

fn texts(records: Vec<SourceRecord>) -> Option<String> {
    (!records.is_empty()).then(|| records.into_iter().map(text).collect::<Vec<_>>().join(", "))
}

/// A record as its table, its fields, and what else it says.
fn text(record: SourceRecord) -> String {
    assert!(record.value.is_null());
    assert!(!record.key.is_null());

    if HoldEnd::of(&record.headers).is_some() {
        return format!("{} end", record.topic);
    }
    let TableAnnouncement { row, description } = TableAnnouncement::of(&record.headers).unwrap().unwrap();

    let mut words = vec![description.name];
    words.extend(row.fields.iter().map(|field| field.name.clone()));
    words.extend(description.former_fields.iter().map(|field| format!("-{field}")));
    words.extend(description.is_gone.then(|| "gone".to_owned()));
    words.extend(description.successor);
    words.extend(description.named_topic.map(|topic| format!("not {topic}")));
    words.extend(description.earlier.map(|_| "previous".to_owned()));
    words.extend((description.id > 1 << 32).then(|| "renumbered".to_owned()));
    words.extend(RefillMark::of(&record.headers).map(|_| "begin".to_owned()));
    words.join(" ")
}

fn naming() -> Naming {
    let config: Config = [("topic.prefix".to_owned(), "p".to_owned())].into_iter().collect();
    Naming::new(&CaptureConfig::parse(&config).unwrap(), &EventsConfig::parse(&config).unwrap())
}

fn announcer(marking: Marking) -> Announcer {
    let mut announcer = Announcer::new(naming(), true, true);
    announcer.set_marking(Some(marking));
    announcer
}

struct Source {
    histories: Histories,
    announcer: Announcer,
    offsets: BTreeMap<String, serde_json::Map<String, serde_json::Value>>,
    catalog: BTreeMap<String, Table>,
    reading: Reading,
    keeps_topics: bool,
}

impl Source {
    /// A source of a release without announcements, which has scanned the table `t`.
    fn upgraded(columns: &[&str]) -> Self {
        let mut source = Self {
            histories: Histories::default().of_change_log(true),
            announcer: announcer(Marking::Announcements),
            offsets: BTreeMap::new(),
            catalog: BTreeMap::new(),
            reading: Reading::Done,
            keeps_topics: true,
        };
        source.scan(&[("t", table(1, columns))]);
        source.restart();
        source
    }

    /// A source that has announced the table `t`.
    fn with(columns: &[&str]) -> Self {
        let mut source = Self::upgraded(columns);
        let records =
            source.announcer.before_read(&source.histories, &outline("t", &table(1, columns)), Reading::First);
        assert_eq!(records.len(), 1);
        source
    }

    fn restart(&mut self) {
        self.histories.store_announced(self.announcer.take_unstored(), 1);
        self.offsets.extend(self.histories.take_unstored());
        self.histories = Histories::load(self.offsets.clone()).of_change_log(true).announcing(true);
        self.announcer = announcer(Marking::Announcements);
        self.scan_again();
    }

    fn scan(&mut self, tables: &[(&str, Table)]) {
        self.catalog = tables.iter().map(|(name, table)| ((*name).to_owned(), table.clone())).collect();
        self.scan_again();
    }

    fn scan_again(&mut self) {
        let tables = self.catalog.iter().map(|(name, it)| (format!("s.{name}"), (format!("p.s.{name}"), it.clone())));
        let scan = Scan { tables: tables.collect(), resyncs_new: true, ..Scan::default() };

        let approved = if self.keeps_topics { self.histories.kept_topics(&scan) } else { BTreeSet::new() };

        self.histories.set_announced(self.announcer.is_enabled());
        self.histories.begin_scan();
        self.histories.follow_names(&scan, &approved);
        self.histories.observe(&scan, &BTreeSet::new(), |_| true, 1);
    }

    fn change(&mut self, table: &Table) -> Option<String> {
        texts(self.announcer.before_change(&self.histories, &outline("t", table), self.reading))
    }

    /// A change of the table `t` in a stream that gives only these names.
    fn unnumbered_change(&mut self, names: &[&str]) -> Option<String> {
        let present = &self.catalog["t"];
        let mut outline = outline("t", &table(1, names));
        outline.streamed = Some(names.iter().map(|name| (*name).to_owned()).collect());
        outline.catalog = Some(ColumnNumbers::of(present));

        texts(self.announcer.before_change(&self.histories, &outline, self.reading))
    }

    /// The records of a stream that has reached the last scan.
    fn idle(&mut self) -> Vec<String> {
        let mut records = Vec::new();
        for due in self.announcer.due(&self.histories, usize::MAX, |_, _| self.reading) {
            let name = due.name.trim_start_matches("s.");
            let topic = self.histories.get(&due.name).unwrap().topic.as_str();
            let outline = self.catalog.get(name).map(|table| Outline { topic: topic.into(), ..outline(name, table) });
            records.extend(self.announcer.reached(&self.histories, due, outline.as_ref()));
        }

        records.extend(self.announcer.end_markers(&self.histories, |_, _| self.reading));
        records.into_iter().map(text).collect()
    }

    fn end_repair(&mut self, revision: i64) -> Vec<String> {
        self.announcer.repair_ended(&self.histories, RepairEnd { table: "s.t".to_owned(), revision });
        self.idle()
    }

    fn revision(&self) -> i64 {
        self.histories.get("s.t").unwrap().revision()
    }
}

#[test]
fn an_upgrade_announces_nothing_until_a_table_changes() {
    let mut source = Source::upgraded(&["id", "a"]);

    for _ in 0..2 {
        assert_eq!(source.change(&table(1, &["id", "a"])), None);
        assert!(source.idle().is_empty());
        source.restart();
    }

    source.scan(&[("t", table(1, &["id", "a", "b"])), ("new", table(2, &["id"]))]);
    assert_eq!(source.idle(), ["new id", "t id a previous", "t id a b"]);

    source.restart();
    assert_eq!(source.change(&table(1, &["id", "a", "b"])), None);
    assert!(source.idle().is_empty());
}

#[test]
fn a_table_is_unwritten_until_its_first_event() {
    let has_events = |source: &Source| source.histories.get("s.t").unwrap().last_announced.has_events;
    let mut source = Source::with(&["id"]);

    for (value, expected) in [(Value::Null, false), (Value::Int32(1), true)] {
        source.announcer.observe(&source.histories, &[SourceRecord::new(Arc::from("p.s.t"), value).into()]);
        source.restart();
        assert_eq!(has_events(&source), Some(expected));
    }
}

#[test]
fn a_repeated_request_gets_one_announcement() {
    for (mut source, version, first) in
        [(Source::with(&["id"]), 1, &["t id"][..]), (Source::upgraded(&["id"]), 0, &["t id previous", "t id"])]
    {
        assert!(source.idle().is_empty());

        for expected in [first, &[]] {
            source.announcer.request(&source.histories, AnnouncementRequest { table: "s.t".to_owned(), version });
            assert_eq!(source.idle(), expected);
            source.restart();
        }
    }
}

#[test]
fn a_change_among_older_workers_is_announced_once_that_is_allowed() {
    let mut source = Source::upgraded(&["id"]);
    source.announcer = announcer(Marking::Refills);

    source.scan(&[("t", table(1, &["id", "a"]))]);
    assert!(source.idle().is_empty());

    source.restart();
    assert_eq!(source.idle(), ["t id a previous", "t id a"]);
}

#[test]
fn a_former_field_is_named_only_once_the_stream_has_reached_its_scan() {
    let mut source = Source::with(&["id"]);
    source.scan(&[("t", table(1, &["id", "a"]))]);
    source.scan(&[("t", table(1, &["id"]))]);

    let overtaken = source.announcer.due(&source.histories, 1, |_, _| Reading::Done).remove(0);
    assert_eq!(source.change(&table(1, &["id", "a"])).unwrap(), "t id a");
    assert!(source.announcer.reached(&source.histories, overtaken, None).is_empty());

    assert_eq!(source.change(&table(1, &["id"])).unwrap(), "t id");
    assert_eq!(source.idle(), ["t id -a"]);
}

#[test]
fn a_swap_is_held_from_its_first_change_until_its_truncation() {
    let swapped = table(2, &["id"]);

    for is_scan_first in [false, true] {
        let mut source = Source::with(&["id"]);
        source.reading = Reading::Awaited;
        if is_scan_first {
            source.scan(&[("t", swapped.clone())]);
        }
        assert_eq!(source.change(&swapped).unwrap(), "t id begin");

        source.scan(&[("t", swapped.clone())]);
        assert!(source.end_repair(source.revision()).is_empty());

        let announcement = source.announcer.before_resync(&source.histories, &outline("t", &swapped));
        assert_eq!(texts(announcement).unwrap(), "t id");

        source.reading = Reading::Done;
        assert!(source.end_repair(source.revision()).is_empty());
    }
}

#[test]
fn a_converted_column_is_held_until_a_signal_that_knows_its_change() {
    let retyped = converted(&table(1, &["id", "a"]));
    let mut source = Source::with(&["id", "a"]);
    let before = source.revision();

    assert_eq!(source.change(&retyped).unwrap(), "t id a begin");
    assert!(source.end_repair(before).is_empty());

    source.scan(&[("t", retyped)]);
    assert!(source.idle().is_empty());

    source.restart();
    assert!(source.histories.get("s.t").unwrap().awaits_repair_end);
    assert!(source.end_repair(before).is_empty());

    source.reading = Reading::Resend;
    assert!(source.end_repair(source.revision()).is_empty());

    source.reading = Reading::Done;
    assert_eq!(source.idle(), ["p.s.t end"]);

    source.restart();
    assert!(!source.histories.get("s.t").unwrap().awaits_repair_end);
}

#[test]
fn a_changed_row_filter_is_announced_without_its_literals() {
    use levada_table_sync::row_filter::{AppliedFilter, Condition};

    let header_after = |literal: &str| {
        let condition = format!("a <> '{literal}'").parse::<Condition>().unwrap();
        let numbers = [("a".to_owned(), 2)].into();
        let filter = AppliedFilter { condition, numbers, ..AppliedFilter::default() };
        let filtered = Table { row_filter: Some(filter), ..table(1, &["id", "a"]) };

        let mut source = Source::with(&["id", "a"]);
        source.scan(&[("t", filtered.clone())]);

        let due = source.announcer.due(&source.histories, 1, |_, _| Reading::Done).remove(0);
        let record = source.announcer.reached(&source.histories, due, Some(&outline("t", &filtered))).remove(0);
        assert!(source.idle().is_empty());
        format!("{:?}", record.headers)
    };

    assert_eq!(header_after("secret"), header_after("other"));
}

#[test]
fn a_truncation_in_a_backlog_does_not_cancel_the_hold_of_a_later_change() {
    let old = table(1, &["id", "a"]);
    let converted = converted(&old);

    let mut source = Source::with(&["id", "a"]);
    source.scan(&[("t", converted.clone())]);
    assert_eq!(source.change(&old).unwrap(), "t id a begin");

    let plan = outline("t", &old);
    let histories = &source.histories;
    assert!(source.announcer.before_change(histories, &plan, Reading::Done).is_empty());
    source.announcer.truncated(&source.histories, "s.t");
    assert!(source.announcer.is_unchecked(&plan.topic, &plan.row));

    source.restart();
    assert_eq!(source.change(&converted).unwrap(), "t id a begin");

    source.scan_again();
    assert!(source.idle().iter().all(|record| !record.ends_with("end")));
    assert_eq!(source.end_repair(source.revision()), ["p.s.t end"]);
}

#[test]
fn a_fault_of_a_table_without_an_outline_is_marked_at_its_next_change() {
    let retyped = converted(&table(1, &["id", "a"]));
    let mut source = Source::with(&["id", "a"]);
    source.scan(&[("t", retyped.clone())]);

    let due = source.announcer.due(&source.histories, 1, |_, _| Reading::Done).remove(0);
    assert!(source.announcer.reached(&source.histories, due, None).is_empty());
    assert!(!source.announcer.has_work(&source.histories));

    source.restart();
    assert_eq!(source.change(&retyped).unwrap(), "t id a begin");
}

#[test]
fn a_table_that_goes_while_it_is_held_stays_so_until_a_signal_that_knows_that() {
    let awaits_end = |source: &Source| source.histories.get("s.t").unwrap().awaits_repair_end;
    let mut source = Source::with(&["id", "a"]);
    assert_eq!(source.change(&converted(&table(1, &["id", "a"]))).unwrap(), "t id a begin");
    let before = source.revision();

    source.scan(&[]);
    assert_eq!(source.idle(), ["t gone"]);

    source.restart();
    assert!(source.end_repair(before).is_empty());
    assert!(awaits_end(&source));
    assert!(!source.announcer.has_work(&source.histories));

    assert_eq!(source.end_repair(source.revision()), ["p.s.t end"]);
    source.restart();
    assert!(!awaits_end(&source));
}

#[test]
fn a_hold_ends_by_itself_if_the_next_scan_finds_nothing_to_repair() {
    let mut source = Source::with(&["id", "a"]);
    assert_eq!(source.change(&converted(&table(1, &["id", "a"]))).unwrap(), "t id a begin");
    assert!(source.idle().is_empty());

    source.restart();
    assert_eq!(source.idle(), ["p.s.t end"]);
}

#[test]
fn neither_a_new_column_of_a_keyed_table_nor_a_first_read_is_held() {
    let mut source = Source::with(&["id"]);
    let mut filled = table(1, &["id", "a"]);
    filled.columns[1].is_filled = true;

    source.scan(&[("t", filled)]);
    assert_eq!(source.idle(), ["t id a"]);

    source.reading = Reading::First;
    assert_eq!(source.change(&converted(&table(1, &["id", "b"]))).unwrap(), "t id b");
}

#[test]
fn a_table_that_cannot_keep_its_topic_names_its_successor() {
    let mut source = Source { keeps_topics: false, ..Source::with(&["id"]) };

    source.scan(&[("u", table(1, &["id"]))]);
    assert_eq!(source.idle(), ["t gone p.s.u", "u id"]);
    assert!(source.idle().is_empty());
}

#[test]
fn a_renamed_table_is_announced_in_its_topic_and_an_old_plan_does_not_undo_that() {
    let mut source = Source::with(&["id"]);
    source.scan(&[("u", table(1, &["id"]))]);
    assert_eq!(source.change(&table(1, &["id"])), None);

    assert_eq!(source.idle(), ["u id not p.s.u"]);
    source.restart();
    assert_eq!(source.change(&table(1, &["id"])), None);
    assert!(source.idle().is_empty());
}

#[test]
fn a_renamed_column_is_neither_held_nor_a_former_field() {
    for is_scan_first in [false, true] {
        let renamed = table(1, &["id", "b"]);
        let mut source = Source::with(&["id", "a"]);
        if is_scan_first {
            source.scan(&[("t", renamed.clone())]);
            assert_eq!(source.unnumbered_change(&["id", "a"]), None);
        }
        assert_eq!(source.change(&renamed).unwrap(), "t id b");

        source.scan(&[("t", renamed)]);
        assert!(source.idle().is_empty());
        assert!(source.announcer.vouches_for(&source.histories, "s.t"));
    }
}

#[test]
fn older_rows_of_a_read_are_announced_only_if_a_name_differs_or_a_column_is_dropped() {
    let rows = |columns: &[&str]| {
        let mut source = Source::with(&["id", "a", "b"]);
        let catalog = ColumnNumbers { highest: columns.len() as i32, ..ColumnNumbers::of(&table(1, columns)) };
        let read = Outline { catalog: Some(catalog), ..outline("t", &table(1, columns)) };

        texts(source.announcer.before_rows(&source.histories, &read))
    };

    assert_eq!(rows(&["id", "a"]), None);
    assert_eq!(rows(&["id", "x"]).unwrap(), "t id x");
    assert_eq!(rows(&["id", "a", ""]).unwrap(), "t id a");
}

#[test]
fn a_column_that_a_backlog_lacks_is_announced_again_without_a_further_change() {
    let mut source = Source::with(&["id", "a", "b"]);

    assert_eq!(source.unnumbered_change(&["id", "a"]).unwrap(), "t id a");
    assert_eq!(source.idle(), ["t id a b"]);
    assert!(source.idle().is_empty());
}

#[test]
fn the_first_rename_after_an_upgrade_follows_the_previous_table() {
    let mut source = Source::upgraded(&["id", "a", "dropped"]);
    source.scan(&[("u", table(1, &["id", "b"]))]);
    source.restart();

    assert_eq!(source.idle(), ["t id a dropped previous", "u id b -dropped not p.s.u"]);
}

#[test]
fn the_schemas_of_the_previous_table_have_its_own_column_names() {
    let column_names = |schema: &Schema| -> Vec<String> {
        schema.fields.iter().filter_map(|field| field.schema.parameters.get(COLUMN_NAME).cloned()).collect()
    };
    let name_columns = |schema: &mut Schema| {
        for field in &mut schema.fields {
            Arc::make_mut(&mut field.schema).parameters.insert(COLUMN_NAME.to_owned(), field.name.clone());
        }
    };

    for (is_named, in_row, in_key) in [(true, &["no", "a", "b", "dropped"][..], &["no"][..]), (false, &[], &[])] {
        let mut source = Source::upgraded(&["no", "a", "b", "dropped"]);
        let renamed = table(1, &["id", "b", "c"]);
        source.scan(&[("t", renamed.clone())]);

        let mut next = outline("t", &renamed);
        if is_named {
            name_columns(Arc::make_mut(&mut next.row));
            name_columns(Arc::make_mut(next.key_schema.as_mut().unwrap()));
        }

        let entry = source.histories.entry("s.t").unwrap();
        let (previous, key_schema) = of_previous(entry, &next, &naming()).unwrap();
        assert_eq!(column_names(&previous.row), in_row);
        assert_eq!(column_names(&key_schema.unwrap()), in_key);
    }
}

#[test]
fn a_source_that_starts_over_repeats_an_id_only_on_the_same_server() {
    let id_on = |server: &str| {
        let mut announcer = announcer(Marking::Announcements);
        announcer.set_server(server.to_owned());

        let records = announcer.before_read(&Histories::default(), &outline("t", &table(1, &["id"])), Reading::First);
        TableAnnouncement::of(&records[0].headers).unwrap().unwrap().description.id
    };

    assert_eq!(id_on("first"), id_on("first"));
    assert_ne!(id_on("first"), id_on("restored"));
}

#[test]
fn uncertain_numbers_get_another_id_and_a_resynchronization() {
    let mut source = Source::with(&["id", "a"]);
    source.scan(&[("t", table(1, &["id", "", "b"]))]);

    assert_eq!(source.unnumbered_change(&["id", "x"]).unwrap(), "t id x renumbered begin");
    assert_eq!(source.unnumbered_change(&["id", "x"]), None);

    source.restart();
    let repair = source.histories.get("s.t").unwrap().changes.last().unwrap().log_repair;
    assert_eq!(repair, Some(levada_table_sync::LogRepair::Resync));
}

#[test]
fn a_table_that_takes_the_name_of_a_gone_one_is_held_but_a_backlog_is_not() {
    let mut source = Source::with(&["id"]);
    source.scan(&[]);

    assert_eq!(source.change(&table(1, &["id"])), None);
    assert_eq!(source.change(&table(2, &["id"])).unwrap(), "t id begin");
}
