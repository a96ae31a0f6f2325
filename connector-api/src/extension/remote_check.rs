//! Implements the checks of a verification by calls to a plugin. Whatever it returns is checked before use (invariant 9).

use super::{
    Extension, Response,
    message::malformed,
    rows,
    verify::{self as calls, ChangeKind, EffectHead, Page},
};
use crate::{
    Config, ConnectorError, Result, SinkRecord, SourceRecord, batch_codec,
    verify::{
        CatalogFinding, Effect, EventFilter, FileCount, FileCoverage, Layout, LoggedChange, LostPosition, Presence,
        Row, ScanOptions, SourceCheck, SourceTable, StoredOffsets, Symptom, TargetCheck, Usage,
    },
};
use bytes::Bytes;
use serde_json::Value as Json;
use std::{
    cell::RefCell,
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex, PoisonError},
};

/// The most layouts of one table that are shared between calls.
const MAX_SHARED_LAYOUTS: usize = 64;
/// The limits on the distinct results of `pending_work`, which are never freed.
const MAX_PHRASES: usize = 64;
const MAX_PHRASE_BYTES: usize = 256;
const UNKNOWN_WORK: &str = "reach the database's current position";

/// Opens the check of a source. `send` calls a connector instance of its own, which the check keeps alive.
pub fn open_source_check(
    config: &Config,
    send: impl Fn(&str, &[u8]) -> Response + Send + 'static,
) -> Result<Option<Box<dyn SourceCheck>>> {
    Ok(RemoteCheck::open(config, Box::new(send))?.map(|check| Box::new(check) as _))
}

/// Opens the check of a sink, like [`open_source_check`].
pub fn open_target_check(
    config: &Config,
    send: impl Fn(&str, &[u8]) -> Response + Send + 'static,
) -> Result<Option<Box<dyn TargetCheck>>> {
    Ok(RemoteCheck::open(config, Box::new(send))?.map(|check| Box::new(check) as _))
}

type Sender = Box<dyn Fn(&str, &[u8]) -> Response + Send>;

struct RemoteCheck {
    send: Sender,
    opened: calls::Opened,
    /// The first error of a method that cannot return one.
    error: RefCell<Option<ConnectorError>>,
    /// The layouts of each table. A verification recognizes a layout by its address.
    layouts: HashMap<String, Vec<Arc<Layout>>>,
}

impl RemoteCheck {
    fn open(config: &Config, send: Sender) -> Result<Option<Self>> {
        let Some(opened) = calls::Open { config: config.clone() }.call(&send)?.flatten() else { return Ok(None) };
        Ok(Some(Self { send, opened, error: RefCell::default(), layouts: HashMap::new() }))
    }

    fn call<E: Extension>(&self, request: &E) -> Result<E::Response> {
        self.call_with_data(request, &[]).map(|(response, _)| response)
    }

    fn call_with_data<E: Extension>(&self, request: &E, data: &[u8]) -> Result<(E::Response, Bytes)> {
        let response = request.call_with_data(data, &self.send)?;
        response.ok_or_else(|| ConnectorError::fatal(format!("the plugin lacks the call {}", E::NAME)))
    }

    /// Keeps the error of a method that cannot return one, for `take_error`.
    fn deferred<T>(&self, outcome: Result<T>) -> Option<T> {
        outcome.map_err(|error| _ = self.error.borrow_mut().get_or_insert(error)).ok()
    }

    /// Runs the scan that `begin` starts, and passes each page with its data to `each`.
    fn scan_pages(
        &self,
        begin: &impl Extension<Response = ()>,
        mut each: impl FnMut(&Page, Bytes) -> Result<()>,
    ) -> Result<()> {
        self.call(begin)?;

        let mut read_all = || loop {
            let (page, data) = self.call_with_data(&calls::NextPage {}, &[])?;
            each(&page, data)?;
            if page.is_last {
                return Ok(());
            }
        };
        let outcome = read_all();

        let ended = self.call(&calls::EndScan {});
        outcome.and(ended)
    }

    fn causes(&self, symptom: &Symptom) -> Vec<String> {
        // A sink without causes would allow a repair, so an error must count as one.
        let causes = calls::Causes { symptom: symptom.clone() }.call(&self.send);
        causes.unwrap_or_else(|error| Some(vec![format!("the plugin has failed: {error}")])).unwrap_or_default()
    }

    /// A plugin without this call reads as usual.
    fn send_options(&self, options: &ScanOptions) -> Result<()> {
        calls::SetOptions { options: options.clone() }.call(&self.send).map(drop)
    }

    fn shared(&mut self, layout: Layout) -> Result<Arc<Layout>> {
        if layout.key_columns > layout.columns.len() {
            return Err(malformed(calls::Project::NAME));
        }

        let known = self.layouts.entry(layout.table.clone()).or_default();
        if let Some(same) = known.iter().find(|other| ***other == layout) {
            return Ok(Arc::clone(same));
        }

        let layout = Arc::new(layout);
        known.insert(0, Arc::clone(&layout));
        known.truncate(MAX_SHARED_LAYOUTS);
        Ok(layout)
    }
}

impl SourceCheck for RemoteCheck {
    fn tables(&mut self) -> Result<Vec<SourceTable>> {
        let is_consistent = |table: &SourceTable| {
            table.fields.len() == table.columns.len() && table.key.iter().all(|index| *index < table.columns.len())
        };

        let tables = self.call(&calls::Tables {})?;
        if !tables.iter().all(|table| table.obstacle.is_some() || is_consistent(table)) {
            return Err(malformed(calls::Tables::NAME));
        }
        Ok(tables)
    }

    fn barrier(&mut self) -> Result<Json> {
        self.call(&calls::Barrier {})
    }

    fn barrier_signal(&self, barrier: &Json) -> Option<String> {
        self.deferred(calls::BarrierSignal { barrier: barrier.clone() }.call(&self.send))??
    }

    fn pending_work(&self, barrier: &Json, offsets: &StoredOffsets) -> &'static str {
        let request = calls::PendingWork { barrier: barrier.clone(), offsets: offsets.to_vec() };
        self.deferred(request.call(&self.send)).flatten().map_or(UNKNOWN_WORK, static_phrase)
    }

    fn has_reached(&self, barrier: &Json, offsets: &StoredOffsets) -> bool {
        let request = calls::HasReached { barrier: barrier.clone(), offsets: offsets.to_vec() };
        self.deferred(self.call(&request)).unwrap_or(false)
    }

    fn has_pending_cascades(&self, offsets: &StoredOffsets) -> bool {
        let pending = calls::HasPendingCascades { offsets: offsets.to_vec() }.call(&self.send);
        self.deferred(pending).is_none_or(|pending| pending == Some(true))
    }

    fn scan(
        &mut self,
        table: &str,
        page_rows: usize,
        each: &mut dyn FnMut(SourceRecord, Row) -> Result<()>,
    ) -> Result<()> {
        let mut with_event = |event: Option<SourceRecord>, row| event.map_or(Ok(()), |event| each(event, row));
        self.scan_rows(table, page_rows, &EventFilter::default(), &mut with_event)
    }

    fn scan_rows(
        &mut self,
        table: &str,
        page_rows: usize,
        filter: &EventFilter,
        each: &mut dyn FnMut(Option<SourceRecord>, Row) -> Result<()>,
    ) -> Result<()> {
        let mut is_narrowed = false;

        self.scan_pages(&calls::ScanSource { table: table.to_owned(), page_rows }, |page, data| {
            for (event, row) in source_rows(page, &data, filter)? {
                each(event, row)?;
            }

            // A plugin without this call continues to send all events.
            if !is_narrowed && let Some(exceptions) = filter.exceptions() {
                is_narrowed = true;
                calls::NarrowEvents { exceptions: exceptions.to_vec() }.call(&self.send)?;
            }
            Ok(())
        })
    }

    fn set_options(&mut self, options: &ScanOptions) -> Result<()> {
        self.send_options(options)
    }

    fn samples(&mut self, tables: &[String]) -> Result<BTreeMap<String, Option<SourceRecord>>> {
        let request = calls::Samples { tables: tables.to_vec() };
        let Some((sampled, data)) = request.call_with_data(&[], &self.send)? else { return Ok(BTreeMap::new()) };

        let mut events = batch_codec::read_source(data)?.records.into_iter();
        if sampled.iter().filter(|(_, has_row)| *has_row).count() != events.len() {
            return Err(malformed(calls::Samples::NAME));
        }
        Ok(sampled.into_iter().map(|(table, has_row)| (table, if has_row { events.next() } else { None })).collect())
    }

    fn example(&mut self, table: &str) -> Result<SourceRecord> {
        let ((), data) = self.call_with_data(&calls::Example { table: table.to_owned() }, &[])?;
        batch_codec::read_source(data)?.records.pop().ok_or_else(|| malformed(calls::Example::NAME))
    }

    fn reread(&mut self, table: &str, keys: &[Vec<String>]) -> Result<Vec<Vec<SourceRecord>>> {
        let (counts, data) =
            self.call_with_data(&calls::Reread { table: table.to_owned(), keys: keys.to_vec() }, &[])?;
        let mut events = batch_codec::read_source(data)?.records.into_iter();

        let total = counts.iter().try_fold(0_usize, |total, count| total.checked_add(*count));
        if counts.len() != keys.len() || total != Some(events.len()) {
            return Err(malformed(calls::Reread::NAME));
        }
        Ok(counts.into_iter().map(|count| events.by_ref().take(count).collect()).collect())
    }

    fn repair_signal(&self, id: &str, table: &str, keys: &[Vec<String>]) -> String {
        let request = calls::RepairSignal { id: id.to_owned(), table: table.to_owned(), keys: keys.to_vec() };
        self.deferred(self.call(&request)).unwrap_or_default()
    }

    fn has_repaired(&self, id: &str, offsets: &StoredOffsets) -> bool {
        let request = calls::HasRepaired { id: id.to_owned(), offsets: offsets.to_vec() };
        self.deferred(self.call(&request)).unwrap_or(false)
    }

    fn lost_position(&mut self, offsets: &StoredOffsets) -> Result<Option<LostPosition>> {
        self.call(&calls::FindLostPosition { offsets: offsets.to_vec() })
    }

    fn causes(&self, symptom: &Symptom) -> Vec<String> {
        Self::causes(self, symptom)
    }

    fn take_error(&self) -> Result<()> {
        self.error.take().map_or(Ok(()), Err)
    }
}

impl TargetCheck for RemoteCheck {
    fn project(&mut self, records: &[SinkRecord]) -> Result<Vec<(usize, Effect)>> {
        let (projected, data) = self.call_with_data(&calls::Project {}, &batch_codec::write_sink(records)?)?;
        let layouts = projected.layouts.into_iter().map(|layout| self.shared(layout)).collect::<Result<Vec<_>>>()?;
        let layout = |index: usize| layouts.get(index).cloned().ok_or_else(|| malformed(calls::Project::NAME));

        let mut rest = &data[..];
        let mut effects = Vec::with_capacity(projected.effects.len());
        for (record, head) in projected.effects {
            if record >= records.len() {
                return Err(malformed(calls::Project::NAME));
            }

            let effect = match head {
                EffectHead::Write(index) => Effect::Write(layout(index)?, rows::read(&mut rest)?),
                EffectHead::Delete(index) => Effect::Delete(layout(index)?, rows::read(&mut rest)?),
                EffectHead::Truncate(table) => Effect::Truncate(table),
                EffectHead::Rejected(index, reason) => Effect::Rejected(index.map(layout).transpose()?, reason),
                EffectHead::NotVerifiable(table, reason) => Effect::NotVerifiable(table, reason),
            };
            effects.push((record, effect));
        }
        Ok(effects)
    }

    fn scan(&mut self, layout: &Layout, page_rows: usize, each: &mut dyn FnMut(&Row) -> Result<()>) -> Result<()> {
        self.scan_pages(&calls::ScanTarget { layout: layout.clone(), page_rows, changes: false }, |page, data| {
            let mut rest = &data[..];
            (0..page.rows).try_for_each(|_| each(&rows::read(&mut rest)?))
        })
    }

    fn set_options(&mut self, options: &ScanOptions) -> Result<()> {
        self.send_options(options)
    }

    fn usage(&mut self) -> Result<Usage> {
        Ok(calls::GetUsage {}.call(&self.send)?.unwrap_or_default())
    }

    fn presence(&mut self, topic: &str, earlier: Option<FileCount>) -> Result<Option<Presence>> {
        Ok(calls::CheckPresence { topic: topic.to_owned(), earlier }.call(&self.send)?.flatten())
    }

    fn is_change_log(&self) -> bool {
        self.opened.is_change_log
    }

    fn sees_whole_target(&self) -> bool {
        self.opened.sees_whole_target
    }

    fn keeps_current_rows(&self) -> bool {
        self.opened.keeps_current_rows
    }

    fn file_coverage(&mut self) -> Result<FileCoverage> {
        Ok(calls::GetFileCoverage {}.call(&self.send)?.unwrap_or_default())
    }

    fn scan_changes(
        &mut self,
        layout: &Layout,
        page_rows: usize,
        each: &mut dyn FnMut(i64, LoggedChange<'_>) -> Result<()>,
    ) -> Result<()> {
        self.scan_pages(&calls::ScanTarget { layout: layout.clone(), page_rows, changes: true }, |page, data| {
            if page.changes.len() != page.rows {
                return Err(malformed(calls::NextPage::NAME));
            }

            let mut rest = &data[..];
            for (position, kind) in &page.changes {
                let row = rows::read(&mut rest)?;
                let change = match kind {
                    ChangeKind::Write => LoggedChange::Write(&row),
                    ChangeKind::Delete => LoggedChange::Delete(&row),
                    ChangeKind::Truncate => LoggedChange::Truncate,
                };
                each(*position, change)?;
            }
            Ok(())
        })
    }

    fn compare_catalog(&mut self, layout: &Layout) -> Result<Vec<CatalogFinding>> {
        Ok(calls::CompareCatalog { layout: layout.clone() }.call(&self.send)?.unwrap_or_default())
    }

    fn causes(&self, symptom: &Symptom) -> Vec<String> {
        Self::causes(self, symptom)
    }
}

/// The rows of a page of a source's scan. Each row that `filter` selects must have its event.
fn source_rows(page: &Page, data: &Bytes, filter: &EventFilter) -> Result<Vec<(Option<SourceRecord>, Row)>> {
    let mut rest = &data[..];
    let rows = (0..page.rows).map(|_| rows::read(&mut rest)).collect::<Result<Vec<_>>>()?;
    let mut events = batch_codec::read_source(data.slice_ref(rest))?.records.into_iter();
    if events.len() + page.without_event.len() != rows.len() {
        return Err(malformed(calls::NextPage::NAME));
    }

    let mut without_event = page.without_event.iter().peekable();
    let pair = |(index, row): (usize, Row)| {
        let event = if without_event.next_if_eq(&&index).is_some() { None } else { events.next() };
        if event.is_none() && filter.selects(&row) { Err(malformed(calls::NextPage::NAME)) } else { Ok((event, row)) }
    };
    rows.into_iter().enumerate().map(pair).collect()
}

/// `pending_work` returns one of a connector's few constants, so each distinct phrase is kept for good.
fn static_phrase(phrase: String) -> &'static str {
    static PHRASES: Mutex<Vec<&'static str>> = Mutex::new(Vec::new());

    let mut phrases = PHRASES.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(known) = phrases.iter().find(|known| **known == phrase) {
        return known;
    }
    if phrases.len() >= MAX_PHRASES || phrase.len() > MAX_PHRASE_BYTES {
        return UNKNOWN_WORK;
    }

    let phrase = &*phrase.leak();
    phrases.push(phrase);
    phrase
}
