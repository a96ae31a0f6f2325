//! Decodes the lines of a part on the pool. The machine takes all results within one step, so no change overtakes them.

use crate::{
    cdc::machine::part::PartPlan,
    table::{DecodedRow, RowError, Table},
};
use levada_connector_api::{Bytes, packed::RowBuffer};
use levada_pool::Job;
use std::sync::Arc;

/// A line of COPY, and its row.
type DecodedLine = (Bytes, Result<DecodedRow, RowError>);

/// Returns each line with its row, in order. `textual` replaces the table of `plan`.
pub(crate) fn decode(
    plan: &Arc<PartPlan>,
    textual: Option<&Arc<Table>>,
    lines: Vec<Bytes>,
) -> impl Iterator<Item = DecodedLine> + use<> {
    let start = |(lines, bytes)| {
        let plan = Arc::clone(plan);
        let textual = textual.cloned();
        levada_pool::spawn(bytes, move || decode_chunk(textual.as_deref().unwrap_or(&plan.source.table), lines))
    };

    let jobs: Vec<_> = levada_pool::chunks(lines, |line| line.len() + size_of::<DecodedLine>()).map(start).collect();
    jobs.into_iter().flat_map(Job::join)
}

fn decode_chunk(table: &Table, lines: Vec<Bytes>) -> Vec<DecodedLine> {
    let mut buffer = RowBuffer::default();
    let decode = |line| {
        let row = table.decode_line(&line, &mut buffer);
        if row.is_err() {
            // See `Batch::row_dropped`.
            buffer = RowBuffer::default();
        }
        (line, row)
    };
    lines.into_iter().map(decode).collect()
}
