//! The plugin's side of a verification: the check that one connector instance has opened.

use super::scan::{Rows, Scan};
use crate::{
    ConnectorError, Result,
    batch_codec::{read_sink, write_source_records},
    extension::{
        Extension, Response, respond, respond_with_data, rows,
        verify::{
            Barrier, BarrierSignal, Causes, CheckPresence, CompareCatalog, EffectHead, EndScan, Example,
            FindLostPosition, GetFileCoverage, GetUsage, HasPendingCascades, HasReached, HasRepaired, NarrowEvents,
            NextPage, Opened, PendingWork, Project, Projected, RepairSignal, Reread, Samples, ScanSource, ScanTarget,
            SetOptions, Tables,
        },
    },
    verify::{Effect, Layout, SourceCheck, TargetCheck},
};
use bytes::Bytes;
use std::{collections::HashMap, sync::Arc};

/// The state of one connector instance between extension calls.
#[derive(Default)]
pub struct Session(State);

#[derive(Default)]
enum State {
    #[default]
    Closed,
    Open(Check),
    /// The scan's thread has the check, and returns it at its end.
    Scanning(Scan<Check>),
}

enum Check {
    Source(Box<dyn SourceCheck>),
    Target(Box<dyn TargetCheck>),
}

impl Session {
    pub(super) fn open_source(&mut self, check: Option<Box<dyn SourceCheck>>) -> Option<Opened> {
        self.0 = State::Open(Check::Source(check?));
        Some(Opened::default())
    }

    pub(super) fn open_target(&mut self, check: Option<Box<dyn TargetCheck>>) -> Option<Opened> {
        let check = check?;
        let opened = Opened {
            is_change_log: check.is_change_log(),
            sees_whole_target: check.sees_whole_target(),
            keeps_current_rows: check.keeps_current_rows(),
        };
        self.0 = State::Open(Check::Target(check));
        Some(opened)
    }

    pub(super) fn serve(&mut self, name: &str, request: &[u8]) -> Response {
        match (name, &mut self.0) {
            (ScanSource::NAME, _) => respond(request, |ScanSource { table, page_rows }| {
                self.begin_scan(page_rows, move |check, rows| match check {
                    Check::Source(check) => {
                        check.scan_rows(&table, page_rows, &rows.filter, &mut |event, row| rows.add_event(event, &row))
                    }
                    Check::Target(_) => Err(out_of_order()),
                })
            }),
            (ScanTarget::NAME, _) => respond(request, |ScanTarget { layout, page_rows, changes }| {
                self.begin_scan(page_rows, move |check, rows| match check {
                    Check::Target(check) if changes => {
                        check
                            .scan_changes(&layout, page_rows, &mut |position, change| rows.add_change(position, change))
                    }
                    Check::Target(check) => check.scan(&layout, page_rows, &mut |row| rows.add_row(row)),
                    Check::Source(_) => Err(out_of_order()),
                })
            }),
            (NextPage::NAME, State::Scanning(scan)) => respond_with_data(request, |NextPage {}, _| scan.next_page()),
            (NarrowEvents::NAME, State::Scanning(scan)) => respond(request, |NarrowEvents { exceptions }| {
                scan.filter().narrow(&exceptions);
                Ok(())
            }),
            (EndScan::NAME, _) => respond(request, |EndScan {}| self.end_scan()),
            (_, State::Open(Check::Source(check))) => of_source(&mut **check, name, request),
            (_, State::Open(Check::Target(check))) => of_target(&mut **check, name, request),
            _ => Ok(None),
        }
    }

    fn begin_scan(
        &mut self,
        page_rows: usize,
        read: impl FnOnce(&mut Check, &Rows) -> Result<()> + Send + 'static,
    ) -> Result<()> {
        let State::Open(check) = std::mem::take(&mut self.0) else { return Err(out_of_order()) };
        self.0 = State::Scanning(Scan::start(check, page_rows, read)?);
        Ok(())
    }

    fn end_scan(&mut self) -> Result<()> {
        let State::Scanning(scan) = std::mem::take(&mut self.0) else { return Err(out_of_order()) };
        self.0 = State::Open(scan.end()?);
        Ok(())
    }
}

fn out_of_order() -> ConnectorError {
    ConnectorError::fatal("the calls of a verification have come in the wrong order")
}

fn of_source(check: &mut dyn SourceCheck, name: &str, request: &[u8]) -> Response {
    match name {
        Tables::NAME => respond(request, |Tables {}| check.tables()),
        SetOptions::NAME => respond(request, |SetOptions { options }| check.set_options(&options)),
        Barrier::NAME => respond(request, |Barrier {}| check.barrier()),
        BarrierSignal::NAME => respond(request, |BarrierSignal { barrier }| Ok(check.barrier_signal(&barrier))),
        PendingWork::NAME => {
            respond(request, |PendingWork { barrier, offsets }| Ok(check.pending_work(&barrier, &offsets).to_owned()))
        }
        HasReached::NAME => {
            respond(request, |HasReached { barrier, offsets }| Ok(check.has_reached(&barrier, &offsets)))
        }
        HasPendingCascades::NAME => {
            respond(request, |HasPendingCascades { offsets }| Ok(check.has_pending_cascades(&offsets)))
        }
        Samples::NAME => respond_with_data(request, |Samples { tables }, _| {
            let samples = check.samples(&tables)?;
            let sampled = samples.iter().map(|(table, event)| (table.clone(), event.is_some())).collect();
            let events: Vec<_> = samples.into_values().flatten().collect();
            Ok((sampled, write_source_records(&events, &[])?))
        }),
        Example::NAME => respond_with_data(request, |Example { table }, _| {
            Ok(((), write_source_records(&[check.example(&table)?], &[])?))
        }),
        Reread::NAME => respond_with_data(request, |Reread { table, keys }, _| {
            let events = check.reread(&table, &keys)?;
            let counts = events.iter().map(Vec::len).collect();
            Ok((counts, write_source_records(&events.concat(), &[])?))
        }),
        RepairSignal::NAME => {
            respond(request, |RepairSignal { id, table, keys }| Ok(check.repair_signal(&id, &table, &keys)))
        }
        HasRepaired::NAME => respond(request, |HasRepaired { id, offsets }| Ok(check.has_repaired(&id, &offsets))),
        FindLostPosition::NAME => respond(request, |FindLostPosition { offsets }| check.lost_position(&offsets)),
        Causes::NAME => respond(request, |Causes { symptom }| Ok(check.causes(&symptom))),
        _ => Ok(None),
    }
}

fn of_target(check: &mut dyn TargetCheck, name: &str, request: &[u8]) -> Response {
    match name {
        Project::NAME => respond_with_data(request, |Project {}, batch| {
            Ok(encode_effects(&check.project(&read_sink(Bytes::copy_from_slice(batch))?)?))
        }),
        SetOptions::NAME => respond(request, |SetOptions { options }| check.set_options(&options)),
        GetUsage::NAME => respond(request, |GetUsage {}| check.usage()),
        CheckPresence::NAME => respond(request, |CheckPresence { topic, earlier }| check.presence(&topic, earlier)),
        GetFileCoverage::NAME => respond(request, |GetFileCoverage {}| check.file_coverage()),
        CompareCatalog::NAME => respond(request, |CompareCatalog { layout }| check.compare_catalog(&layout)),
        Causes::NAME => respond(request, |Causes { symptom }| Ok(check.causes(&symptom))),
        _ => Ok(None),
    }
}

fn encode_effects(effects: &[(usize, Effect)]) -> (Projected, Vec<u8>) {
    let mut layouts = Vec::new();
    let mut indexes = HashMap::new();
    let mut index_of = |layout: &Arc<Layout>| {
        *indexes.entry(Arc::as_ptr(layout)).or_insert_with(|| {
            layouts.push(Layout::clone(layout));
            layouts.len() - 1
        })
    };

    let mut data = Vec::new();
    let mut heads = Vec::with_capacity(effects.len());
    for (record, effect) in effects {
        if let Effect::Write(_, row) | Effect::Delete(_, row) = effect {
            rows::write(&mut data, row);
        }

        let head = match effect {
            Effect::Write(layout, _) => EffectHead::Write(index_of(layout)),
            Effect::Delete(layout, _) => EffectHead::Delete(index_of(layout)),
            Effect::Truncate(table) => EffectHead::Truncate(table.clone()),
            Effect::Rejected(layout, reason) => {
                EffectHead::Rejected(layout.as_ref().map(&mut index_of), reason.clone())
            }
            Effect::NotVerifiable(table, reason) => EffectHead::NotVerifiable(table.clone(), reason.clone()),
        };
        heads.push((*record, head));
    }
    (Projected { layouts, effects: heads }, data)
}
