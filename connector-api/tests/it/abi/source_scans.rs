//! The scan of a source's table in a library, which sends only the events that the worker needs.

use levada_connector_api::{
    Config, ConfigDef, ConnectorContext, ConnectorInfo, ConnectorKind, Result, SourceConnector, SourceRecord,
    SourceTask, Value,
    abi::{host::Library, layout::PluginEntry},
    verify::{Cell, EventFilter, Exception, Row, SourceCheck, SourceTable, StoredOffsets},
};
use serde_json::Value as Json;

static ENTRY: PluginEntry = levada_connector_api::plugin_entry!(Source);

const PAGE_ROWS: usize = 100;
const ROWS: usize = 10 * PAGE_ROWS;

#[derive(Default)]
struct Source;

impl SourceConnector for Source {
    fn info(&self) -> ConnectorInfo {
        ConnectorInfo::new("t.Source", ConnectorKind::Source, "1", ConfigDef::default())
    }

    fn start(&mut self, _: ConnectorContext, _: Config) -> Result<()> {
        unreachable!()
    }

    fn task_configs(&self, _: usize) -> Result<Vec<Config>> {
        unreachable!()
    }

    fn task(&self) -> Box<dyn SourceTask> {
        unreachable!()
    }

    fn verifier(&self, _: &Config) -> Result<Option<Box<dyn SourceCheck>>> {
        Ok(Some(Box::new(Self)))
    }
}

/// The event of a row has the row's number as its topic.
impl SourceCheck for Source {
    fn scan(&mut self, _: &str, _: usize, each: &mut dyn FnMut(SourceRecord, Row) -> Result<()>) -> Result<()> {
        (0..ROWS).try_for_each(|number| {
            let mut row = Row::default();
            row.push(Cell::Text(number.to_string().as_bytes()));
            row.push(Cell::Text(if has_json_null(number) { b"null" } else { b"{}" }));

            each(SourceRecord::new(number.to_string(), Value::Null), row)
        })
    }

    fn tables(&mut self) -> Result<Vec<SourceTable>> {
        unreachable!()
    }

    fn barrier(&mut self) -> Result<Json> {
        unreachable!()
    }

    fn has_reached(&self, _: &Json, _: &StoredOffsets) -> bool {
        unreachable!()
    }

    fn example(&mut self, _: &str) -> Result<SourceRecord> {
        unreachable!()
    }

    fn reread(&mut self, _: &str, _: &[Vec<String>]) -> Result<Vec<Vec<SourceRecord>>> {
        unreachable!()
    }

    fn repair_signal(&self, _: &str, _: &str, _: &[Vec<String>]) -> String {
        unreachable!()
    }

    fn has_repaired(&self, _: &str, _: &StoredOffsets) -> bool {
        unreachable!()
    }
}

fn has_json_null(number: usize) -> bool {
    number.is_multiple_of(7)
}

#[test]
fn a_narrowed_scan_has_every_row_and_only_the_selected_events() {
    // SAFETY: the entry has this crate's tables.
    let connector = unsafe { Library::from_entry(&raw const ENTRY) }.unwrap().connectors[0].source().unwrap();
    let mut check = connector.verifier(&Config::new()).unwrap().unwrap();
    let filter = EventFilter::default();

    let mut has_event = Vec::new();
    let scanned = check.scan_rows("t", PAGE_ROWS, &filter, &mut |event, row| {
        let number = has_event.len().to_string();
        assert_eq!(row.text(0).unwrap(), number);
        assert!(event.as_ref().is_none_or(|event| *event.topic == number));

        has_event.push(event.is_some());
        filter.narrow(&[(1, Exception::JsonNull)]);
        Ok(())
    });
    scanned.unwrap();

    // The library reads up to one page ahead, before it learns of the filter.
    let first_narrowed = 2 * PAGE_ROWS + 1;
    assert!(has_event[0]);
    assert_eq!(has_event[first_narrowed..], (first_narrowed..ROWS).map(has_json_null).collect::<Vec<_>>());
}
