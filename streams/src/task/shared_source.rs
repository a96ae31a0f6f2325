//! The source of a topic that is read both as a table and as a stream, each with its own types.

use super::{Children, Context, Make, Raw, Source, TableSignal};
use crate::{error::ProcessError, ids::NodeId};
use std::sync::Arc;

struct SharedSource {
    table: Box<dyn Source>,
    /// The child that leads to the table. All others belong to the stream.
    table_child: NodeId,
    stream: Box<dyn Source>,
}

impl Source for SharedSource {
    fn timestamp(&self, raw: Raw<'_>, partition_time: i64) -> i64 {
        self.table.timestamp(raw, partition_time)
    }

    fn read(&self, ctx: Context<'_>, raw: Raw<'_>, _: Children) -> Result<(), ProcessError> {
        // A record that one reader skips must still reach the other.
        ctx.isolated(|| self.table.read(ctx, raw, Children::Only(self.table_child)))?;
        self.stream.read(ctx, raw, Children::Except(self.table_child))
    }

    fn signal(&self, ctx: Context<'_>, signal: TableSignal, time: i64, _: Children) -> Result<(), ProcessError> {
        self.table.signal(ctx, signal, time, Children::Only(self.table_child))
    }
}

/// Combines two sources. The table's decides the timestamps.
pub(crate) fn shared_source(
    table: Make<dyn Source>,
    table_child: NodeId,
    stream: Make<dyn Source>,
) -> Make<dyn Source> {
    Arc::new(move || Box::new(SharedSource { table: table(), table_child, stream: stream() }))
}
