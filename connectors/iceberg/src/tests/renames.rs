//! With `preset=changes`, a renamed column keeps its field id and a renamed table its UUID.

use super::{
    current,
    fixture::{TABLE, TOPIC, Warehouse, ident, partition},
    history,
    refills::{announcement, marked},
};
use crate::{connector::IcebergSink, task::IcebergTask};
use levada_connector_api::{
    Diagnostic, DiagnosticKind, Header, SinkConnector, SinkRecord, SinkTaskContext, TopicPartition,
    extension::{Extension, Response, respond},
    testkit::{GroupOffsets, SinkRun},
};
use levada_iceberg::{Type, catalog::Catalog};
use levada_table_format::{
    calls::{ReportStops, Retry},
    records::{ColumnDescription, Description, Descriptions, RefillMark, ReportDescriptions},
};
use parking_lot::Mutex;
use std::{path::Path, sync::Arc, time::Duration};

type Keys = [(&'static str, &'static str)];

const BOTH: [&Keys; 2] = [&current::KEYS, &history::KEYS];
const RENAMED: &str = "db.new";

#[derive(Default)]
struct Worker {
    descriptions: Mutex<Descriptions>,
    reports: Mutex<Vec<Diagnostic>>,
    /// The offset from which the task wants its records again.
    sought: Mutex<Option<i64>>,
}

impl SinkTaskContext for Worker {
    fn connector(&self) -> &'static str {
        "test"
    }

    fn task(&self) -> usize {
        0
    }

    fn request_commit(&self) {}

    fn set_retry_backoff(&self, _backoff: Duration) {}

    fn cancelled(&self) -> bool {
        false
    }

    fn seek(&self, _partition: &TopicPartition, offset: i64) -> levada_connector_api::Result<()> {
        *self.sought.lock() = Some(offset);
        Ok(())
    }

    fn set_diagnostics(&self, diagnostics: Vec<Diagnostic>) {
        *self.reports.lock() = diagnostics;
    }

    fn extension(&self, name: &str, request: &[u8]) -> Response {
        if name == ReportStops::NAME {
            return respond(request, |ReportStops { tables, .. }| {
                Ok(vec![Retry { failures: 1, is_due: true }; tables.len()])
            });
        }
        if name != ReportDescriptions::NAME {
            return Ok(None);
        }

        respond(request, |ReportDescriptions { descriptions, .. }| {
            *self.descriptions.lock() = descriptions;
            Ok(())
        })
    }
}

/// A topic, and a sink that reads it.
struct Sink {
    warehouse: Warehouse,
    keys: Vec<(&'static str, &'static str)>,
    worker: Arc<Worker>,
    group: GroupOffsets,
    run: SinkRun,
    records: Vec<SinkRecord>,
}

impl Sink {
    fn new(keys: &Keys) -> Self {
        let warehouse = Warehouse::new();
        let run = warehouse.task(keys);

        let mut sink = Self {
            warehouse,
            keys: keys.to_vec(),
            worker: Arc::default(),
            group: GroupOffsets::new(),
            run,
            records: Vec::new(),
        };
        sink.restart();
        sink
    }

    /// A table with the columns `id`, `a` and `b`, and one row at offset 1.
    fn with_row(keys: &Keys) -> Self {
        let mut sink = Self::new(keys);
        sink.announce("id=1,a=2,b=3", |_| {});
        sink.send("r id id=1,a=10,b=20");
        sink
    }

    fn restart(&mut self) {
        self.run = self.warehouse.task(&self.keys);
        self.run.task = Box::new(IcebergTask::with_catalog(Arc::clone(&self.warehouse.catalog) as _));
        self.run.task.start(Arc::clone(&self.worker) as _, self.warehouse.config(&self.keys)).unwrap();
        self.run.open(&[partition(0)], &[partition(0)], &self.group).unwrap();
    }

    /// Reads the topic again, as after `levada offsets reset`.
    fn rewind(&mut self) {
        IcebergSink::default().alter_offsets(&self.warehouse.config(&self.keys), &[]).unwrap();
        self.group.clear();
        self.restart();

        self.run.put(&self.records).unwrap();
        self.commit();
    }

    fn commit(&mut self) {
        let sought = self.worker.sought.lock().take();
        if let Some(offset) = sought {
            self.run.put(&self.records[offset as usize..]).unwrap();
        }

        self.run.commit(&mut self.group).unwrap();
    }

    fn next_offset(&self) -> i64 {
        self.records.len() as i64
    }

    fn put(&mut self, record: SinkRecord) {
        self.run.put(std::slice::from_ref(&record)).unwrap();
        self.records.push(record);
    }

    fn send(&mut self, line: &str) {
        self.put(marked(TOPIC, self.next_offset(), line));
        self.commit();
    }

    fn announce(&mut self, columns: &str, adjust: impl FnOnce(&mut Description)) {
        self.put(described(TOPIC, self.next_offset(), columns, adjust));
    }

    fn field_id(&self, name: &str) -> Option<i32> {
        let table = self.warehouse.table(TABLE).unwrap();
        table.metadata().schema().unwrap().fields.iter().find(|field| field.name == name).map(|field| field.id)
    }

    fn uuid(&self, table: &str) -> Option<String> {
        Some(self.warehouse.table(table)?.metadata().table_uuid.clone())
    }

    /// The values of these columns in each row.
    fn values(&self, columns: &[&str]) -> Vec<String> {
        let names = self.warehouse.columns(TABLE);
        let index = |name: &&str| names.iter().position(|column| column.split(' ').next() == Some(*name)).unwrap();

        let pick = |row: &String| {
            let values: Vec<_> = row.split('|').collect();
            columns.iter().map(|name| values[index(name)]).collect::<Vec<_>>().join("|")
        };
        let mut rows: Vec<_> = self.warehouse.rows(TABLE).iter().map(pick).collect();
        rows.sort();
        rows
    }

    /// The stored names of each description that the worker has.
    fn reported(&self) -> Vec<String> {
        let descriptions = self.worker.descriptions.lock();
        let names =
            descriptions.list.iter().map(|stored| stored.columns.iter().map(|column| column.stored_as.as_str()));
        names.map(|names| names.collect::<Vec<_>>().join(",")).collect()
    }

    fn has_gap(&self) -> bool {
        self.worker.reports.lock().iter().any(|report| report.kind == DiagnosticKind::GAP)
    }

    #[track_caller]
    fn assert_no_report(&self) {
        assert!(self.worker.reports.lock().is_empty(), "{:?}", self.worker.reports.lock());
    }

    fn outdates_views_at(&self, position: i64) -> bool {
        let location = self.warehouse.table(TABLE).unwrap().metadata().location.clone();
        Path::new(&format!("{location}/metadata/levada-outdated-{position}")).exists()
    }
}

/// Announces integer columns, given with their numbers. The first one is the key.
fn described(topic: &str, offset: i64, columns: &str, adjust: impl FnOnce(&mut Description)) -> SinkRecord {
    let column = |text: &str| {
        let (name, number) = text.split_once('=').unwrap();
        ColumnDescription { number: number.parse().unwrap(), name: name.to_owned(), ..ColumnDescription::default() }
    };
    let mut description =
        Description { id: 7, columns: columns.split(',').map(column).collect(), ..Description::default() };
    description.key = vec![description.columns[0].number];

    let line = format!("r {} {columns}", description.columns[0].name);
    adjust(&mut description);
    announcement(topic, offset, &line, description)
}

fn gone(description: &mut Description) {
    *description = Description { is_gone: true, ..Description::default() };
}

fn named_new(description: &mut Description) {
    description.named_topic = Some("new".to_owned());
}

#[test]
fn a_renamed_key_and_exchanged_columns_keep_their_fields() {
    for (keys, expected) in BOTH.into_iter().zip([&["1|11|21"][..], &["1|10|20", "1|11|21"]]) {
        let mut sink = Sink::with_row(keys);
        let ids = ["id", "a", "b"].map(|name| sink.field_id(name));

        sink.announce("no=1,b=2,a=3", |_| {});
        sink.commit();
        assert_eq!(["no", "b", "a"].map(|name| sink.field_id(name)), ids);
        assert_eq!(sink.reported(), ["no,b,a", "no,b,a"]);
        assert!(sink.outdates_views_at(2));

        sink.restart();
        sink.send("u no no=1,b=11,a=21");
        assert_eq!(sink.values(&["no", "b", "a"]), expected);
        sink.assert_no_report();
    }
}

#[test]
fn a_column_that_takes_the_name_of_a_dropped_one_does_not_get_its_values() {
    for (keys, reported) in BOTH.into_iter().zip(["id,a", "id,a__1,a"]) {
        let mut sink = Sink::with_row(keys);
        let id = sink.field_id("b");

        sink.announce("id=1,a=3", |_| {});
        sink.send("c id id=2,a=21");
        assert_eq!(sink.field_id("a"), id);
        assert_eq!(sink.values(&["id", "a"]), ["1|20", "2|21"]);
        assert_eq!(sink.reported(), [reported, "id,a"]);

        sink.announce("id=1,a=4", |_| {});
        sink.send("c id id=3,a=30");
        sink.restart();
        sink.send("c id id=4,a=40");
        assert_eq!(sink.values(&["id", "a"]), ["1|null", "2|null", "3|30", "4|40"]);
        sink.assert_no_report();
    }
}

#[test]
fn a_column_that_one_description_omits_keeps_its_values() {
    for (keys, name) in BOTH.into_iter().flat_map(|keys| [(keys, "b"), (keys, "c")]) {
        let mut sink = Sink::with_row(keys);
        let id = sink.field_id("b");

        sink.announce("id=1,a=2", |_| {});
        sink.send("c id id=2,a=11");
        sink.restart();
        sink.announce(&format!("id=1,a=2,{name}=3"), |_| {});
        sink.send(&format!("c id id=3,a=12,{name}=22"));

        assert_eq!(sink.field_id(name), id);
        assert_eq!(sink.values(&["id", name]), ["1|20", "2|null", "3|22"]);
        sink.assert_no_report();
    }
}

#[test]
fn the_old_row_of_a_table_without_a_key_is_renamed_too() {
    let mut sink = Sink::new(&history::KEYS);
    sink.announce("a=1,b=2", |description| description.key.clear());
    sink.send("u - a=1,b=2 a=3,b=4");
    sink.announce("b=1,c=2", |description| description.key.clear());

    let table = sink.warehouse.table(TABLE).unwrap();
    let Type::Struct(old) = &table.metadata().schema().unwrap().fields.last().unwrap().kind else {
        panic!("no old row")
    };
    assert_eq!(old.iter().map(|field| field.name.as_str()).collect::<Vec<_>>(), ["b", "c"]);
}

#[test]
fn replayed_records_fill_the_columns_of_today() {
    for (keys, copies) in BOTH.into_iter().zip([1, 2]) {
        let mut sink = Sink::with_row(keys);
        sink.announce("no=1,b=2,a=3", |_| {});
        sink.send("c no no=2,b=11,a=21");
        let columns = sink.warehouse.columns(TABLE);

        sink.rewind();
        assert_eq!(sink.warehouse.columns(TABLE), columns);
        assert_eq!(sink.values(&["no", "b", "a"]), [vec!["1|10|20"; copies], vec!["2|11|21"; copies]].concat());
        assert_eq!(sink.reported().len(), 2 * copies);
    }
}

#[test]
fn readers_and_views_get_a_rename_during_a_refill_only_at_its_end() {
    for keys in BOTH {
        let mut sink = Sink::with_row(keys);
        let id = sink.field_id("a");

        let mut wrong = described(TOPIC, sink.next_offset(), "id=1,c=2,b=3", |_| {});
        wrong.headers.push(Header::clone(&RefillMark::Begin.headers()[0]));
        sink.put(wrong);
        sink.send("c id id=2,c=11,b=21");
        sink.restart();
        sink.commit();
        assert_eq!(sink.field_id("a"), id);
        assert_eq!(sink.reported(), ["id,a,b"]);
        assert!(!sink.outdates_views_at(2));

        sink.send("release");
        assert_eq!(sink.values(&["c"]), ["10", "11"]);
        assert_eq!(sink.reported(), ["id,c,b", "id,c,b"]);
        assert!(sink.outdates_views_at(2));
    }
}

#[test]
fn behind_a_transform_only_a_rename_that_changes_its_field_is_a_gap() {
    for (row, has_gap) in
        [("c id id=2,c=11,added=1", false), ("c id id=2,c=11", true), ("c id id=2,d=11,added=1", true)]
    {
        let mut sink = Sink::new(&current::KEYS);
        sink.announce("id=1,a=2", |description| description.is_transformed = true);
        sink.send("r id id=1,a=10,added=1");

        sink.announce("id=1,c=2", |description| description.is_transformed = true);
        sink.commit();
        sink.restart();
        sink.send(row);
        assert_eq!(sink.has_gap(), has_gap, "{row}");
    }
}

#[test]
fn only_a_catalog_that_renames_in_place_renames_a_table_and_a_restart_finds_it() {
    for keys in BOTH {
        let mut sink = Sink::with_row(keys);
        let uuid = sink.uuid(TABLE);

        sink.announce("id=1,a=2,b=3", named_new);
        sink.commit();
        assert_eq!(sink.uuid(RENAMED), None);

        *sink.warehouse.catalog.renames_in_place.lock() = true;
        for id in 2..4 {
            sink.restart();
            sink.send(&format!("c id id={id},a=0,b=0"));
        }
        assert_eq!([sink.uuid(TABLE), sink.uuid(RENAMED)], [None, uuid.clone()]);
        assert_eq!(sink.warehouse.rows(RENAMED).len(), 3);

        sink.announce("id=1,a=2,b=3", |_| {});
        sink.commit();
        assert_eq!([sink.uuid(TABLE), sink.uuid(RENAMED)], [uuid, None]);
        sink.assert_no_report();
    }
}

#[test]
fn an_interrupted_rename_is_completed_before_the_next_row() {
    for restarts in [false, true] {
        let mut sink = Sink::with_row(&current::KEYS);
        *sink.warehouse.catalog.renames_in_place.lock() = true;
        *sink.warehouse.catalog.interrupts_renames.lock() = true;

        sink.announce("id=1,a=2,b=3", named_new);
        assert_eq!(sink.uuid(TABLE), sink.uuid(RENAMED));

        *sink.warehouse.catalog.interrupts_renames.lock() = false;
        if restarts {
            sink.restart();
        }
        sink.commit();
        sink.commit();
        assert_eq!(sink.uuid(TABLE), None);
        assert_eq!(sink.warehouse.rows(RENAMED).len(), 1);
    }
}

#[test]
fn a_taken_name_is_reported_until_the_source_table_of_its_holder_is_gone() {
    let mut sink = Sink::with_row(&current::KEYS);
    *sink.warehouse.catalog.renames_in_place.lock() = true;
    let uuid = sink.uuid(TABLE);

    let new = [TopicPartition { topic: "new".into(), partition: 0 }];
    let mut other_task = sink.warehouse.task(&sink.keys);
    other_task.open(&new, &new, &GroupOffsets::new()).unwrap();
    other_task.put(&[described("new", 0, "id=1", |_| {}), marked("new", 1, "r id id=1")]).unwrap();
    other_task.commit(&mut GroupOffsets::new()).unwrap();

    sink.announce("id=1,a=2,b=3", named_new);
    sink.send("c id id=2,a=0,b=0");
    assert_eq!(sink.warehouse.rows(TABLE).len(), 2);
    assert!(sink.worker.reports.lock().iter().any(|report| report.kind == crate::kinds::NAME_TAKEN));

    other_task.put(&[described("new", 2, "id=1", gone)]).unwrap();
    sink.commit();
    assert_eq!(sink.uuid(RENAMED), uuid);
    assert_eq!(sink.warehouse.catalog.list_tables().unwrap().len(), 2);
    sink.assert_no_report();
}

#[test]
fn a_gone_table_keeps_its_rows_and_is_not_loaded_again() {
    for keys in BOTH {
        let mut sink = Sink::with_row(keys);
        sink.announce("id=1", |description| {
            gone(description);
            description.successor = Some("new".to_owned());
        });
        sink.commit();
        sink.commit();
        assert_eq!(sink.warehouse.rows(TABLE).len(), 1);
        assert!(sink.worker.descriptions.lock().last().unwrap().description.is_gone);

        // A load would report the descriptions again.
        *sink.worker.descriptions.lock() = Descriptions::default();
        sink.restart();
        sink.commit();
        assert!(sink.reported().is_empty());

        sink.announce("id=1,c=2,b=3", |_| {});
        sink.send("c id id=2,c=11,b=21");
        assert_eq!(sink.values(&["c"]), ["10", "11"]);
        assert!(sink.warehouse.catalog.load_table(&ident(RENAMED)).is_err());
        sink.assert_no_report();
    }
}
