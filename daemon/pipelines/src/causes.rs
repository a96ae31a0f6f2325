//! Condenses the causes in the health of a pipeline's connectors, which often report one table several times. Pure.

use crate::control::Health;
use levada_connector_api::{Diagnostic, DiagnosticKind, Fix, Remedy, ResyncTables};
use std::collections::BTreeSet;

/// More held tables than this share one line.
const MAX_HELD: usize = 3;

/// One line for each cause, in which each command appears once.
pub(crate) fn lines(source: &Health, sinks: &[Health]) -> Vec<String> {
    let is_held = |report: &Diagnostic| report.kind == DiagnosticKind::TABLE_HELD;
    let held = || source.problems.iter().map(|problem| &problem.diagnostic).filter(|report| is_held(report));
    let has_many = held().map(|report| &report.table).collect::<BTreeSet<_>>().len() > MAX_HELD;
    let summary = held().next().filter(|_| has_many).map(|first| {
        let instruction = "If the copies of all reported tables should get the source's current rows, run";
        let remedy = Remedy::fix(instruction, Fix::resync(&source.name, ResyncTables::Reported));
        format!("{}: {}. Further tables are held too. {remedy}", source.name, first.message)
    });
    let (mut lines, mut shown) = (Vec::from_iter(summary), Vec::new());
    for health in [source].into_iter().chain(sinks) {
        for (index, cause) in health.causes.iter().enumerate() {
            let mut text = cause.clone();
            if let Some(mut report) = health.problems.get(index).map(|problem| problem.diagnostic.clone()) {
                if has_many && is_held(&report) {
                    continue;
                }
                if report.remedies.extract_if(.., |remedy| shown.contains(&remedy.action)).count() > 0 {
                    text = report.to_string();
                }
                shown.extend(report.remedies.into_iter().map(|remedy| remedy.action));
            }
            lines.push(format!("{}: {text}", health.name));
        }
    }
    lines
}
