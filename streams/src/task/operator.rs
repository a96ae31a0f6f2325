//! The traits that the nodes of a task implement.

use super::{Context, Row, TableSignal};
use crate::{
    error::ProcessError,
    headers::Headers,
    ids::{NodeId, StoreId},
};

/// A node that processes the records of its parents.
pub(crate) trait Operator: Send {
    /// Called once, after all nodes and stores have been created.
    fn init(&mut self, _ctx: Context<'_>) -> Result<(), ProcessError> {
        Ok(())
    }

    /// Processes a record, and forwards all results before it returns.
    fn process(&mut self, ctx: Context<'_>, row: Row<'_>) -> Result<(), ProcessError>;

    /// Passes a signal on its way from the source of a CDC table to the table.
    fn signal(&mut self, ctx: Context<'_>, signal: TableSignal, timestamp: i64) -> Result<(), ProcessError> {
        ctx.forward_signal(Children::All, signal, timestamp)
    }

    /// A store that this node [watches](Context::watch) is about to write the row's key, which is `key` in bytes.
    fn before_write(&mut self, _ctx: Context<'_>, _row: Row<'_>, _key: &[u8]) -> Result<(), ProcessError> {
        Ok(())
    }

    /// A timer of this node is due.
    fn punctuate(&mut self, _ctx: Context<'_>, _timer: usize, _time: i64) -> Result<(), ProcessError> {
        Ok(())
    }

    /// The watermark has advanced, and with it [`Context::advanced_time`]. An operator that returns false has more to do, and is called again
    /// after its results were sent.
    fn advance(&mut self, _ctx: Context<'_>) -> Result<bool, ProcessError> {
        Ok(true)
    }

    /// For an operator that closes windows: its store, and the stream time in ms by which the windows close.
    fn window_time(&self) -> Option<(StoreId, i64)> {
        None
    }

    /// Continues from the [`Operator::window_time`] of the last commit. Windows that had closed by then stay closed, and their results
    /// were sent.
    fn resume(&mut self, _ctx: Context<'_>, _time: i64) -> Result<(), ProcessError> {
        Ok(())
    }
}

/// A serialized record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Raw<'a> {
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    /// In ms.
    pub timestamp: i64,
    pub headers: &'a Headers,
}

/// A node that reads topics.
pub(crate) trait Source: Send {
    /// The time of a record, in ms; negative ones are an error.
    fn timestamp(&self, raw: Raw<'_>, partition_time: i64) -> i64;
    /// Deserializes a record and forwards it.
    fn read(&self, ctx: Context<'_>, raw: Raw<'_>, to: Children) -> Result<(), ProcessError>;
    /// Forwards a signal that no record has caused to the topic's table.
    fn signal(
        &self,
        ctx: Context<'_>,
        signal: TableSignal,
        partition_time: i64,
        to: Children,
    ) -> Result<(), ProcessError>;
}

/// A selection among the children of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Children {
    All,
    Only(NodeId),
    Except(NodeId),
}

impl Children {
    pub(super) fn contains(self, child: NodeId) -> bool {
        match self {
            Self::All => true,
            Self::Only(node) => child == node,
            Self::Except(node) => child != node,
        }
    }
}
