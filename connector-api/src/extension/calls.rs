//! The optional calls of connectors, tasks and contexts. Each stands for the trait method that it names.

use crate::{
    Committed, Config, Diagnostic, DiagnosticKind, Ends, Projection, TaskState, TopicPartition,
    batch_codec::SourceReader,
    inventory::{Inventory, Pin, PinRequest, RecordOrigin},
    verify::Written,
};
use serde::{Deserialize, Serialize};

// The calls to a connector that is not started.
crate::declare_extensions! {
    /// [`SinkConnector::inventory`](crate::SinkConnector::inventory).
    pub ReadInventory = "inventory" { config: Config, committed: Vec<Committed> } -> Option<Inventory>;

    /// [`SinkConnector::folders`](crate::SinkConnector::folders).
    pub Folders = "folders" { config: Config, origins: Vec<RecordOrigin> } -> Vec<Option<String>>;

    /// [`SinkConnector::pins`](crate::SinkConnector::pins).
    pub Pins = "pins" { config: Config, request: PinRequest } -> Vec<Pin>;

    /// [`SinkConnector::example_file`](crate::SinkConnector::example_file).
    pub ExampleFile = "example_file" { config: Config, topic: String } -> Option<String>;

    /// [`SinkConnector::written_offsets`](crate::SinkConnector::written_offsets).
    pub WrittenOffsets = "written_offsets" { config: Config } -> Option<Vec<(TopicPartition, Written)>>;

    /// Whether [`SourceConnector::input_files`](crate::SourceConnector::input_files) selects each of `names`. `None` if
    /// the source reads no files.
    pub InputFiles = "input_files" { config: Config, names: Vec<String> } -> Option<Vec<bool>>;

    /// The rules of the kinds of report that the connector raises.
    pub Kinds = "kinds" {} -> Vec<KindRules>;
}

// The calls to a started task.
crate::declare_extensions! {
    /// [`SourceTask::reject_record`](crate::SourceTask::reject_record).
    pub RejectRecord = "reject_record" { index: usize, reason: String } -> bool;

    /// Allows a source task to return its polls in a later [layout](crate::abi::batch) than 1.
    pub BatchLayout = "batch_layout" { max_version: u32 } -> ();

    /// [`SinkTask::projection`](crate::SinkTask::projection).
    pub ReadProjection = "projection" {} -> Projection;
}

// The calls to the context of a task.
crate::declare_extensions! {
    /// [`SinkTaskContext::set_state`](crate::SinkTaskContext::set_state), and the same of a source.
    pub SetState = "set_state" { state: TaskState } -> ();

    /// [`SinkTaskContext::set_diagnostics`](crate::SinkTaskContext::set_diagnostics), and the same of a source, for a list
    /// that is too long for the call `problems`.
    pub SetDiagnostics = "set_diagnostics" { diagnostics: Vec<Diagnostic> } -> ();

    /// [`SinkTaskContext::withdraw_diagnostic`](crate::SinkTaskContext::withdraw_diagnostic), and the same of a source.
    pub WithdrawDiagnostic = "withdraw_diagnostic" { kind: DiagnosticKind, series: String } -> bool;

    /// [`SinkTaskContext::has_older_workers`](crate::SinkTaskContext::has_older_workers).
    pub HasOlderWorkers = "has_older_workers" {} -> bool;
}

/// What the worker needs of a [`KindSpec`](crate::KindSpec).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KindRules {
    /// Its name and its impact.
    pub kind: DiagnosticKind,
    /// What ends it.
    pub ends: Ends,
    /// Whether `levada why` lists a healthy connector because of it.
    #[serde(default)]
    pub is_notable: bool,
}

impl KindRules {
    /// The rules of a table's kinds, and of those that it includes.
    pub fn of(table: &crate::KindTable) -> Vec<Self> {
        let own = table.specs.iter();
        let own = own.map(|spec| Self { kind: spec.kind.clone(), ends: spec.ends, is_notable: spec.is_notable });
        own.chain(table.includes.iter().flat_map(|included| Self::of(included))).collect()
    }
}

impl BatchLayout {
    /// Offers a task the layouts that this release reads.
    pub fn offer(send: impl FnOnce(&str, &[u8]) -> super::Response) {
        // Each batch states its layout, so a task that lacks or fails this call simply keeps layout 1.
        let _ = super::Extension::call(&Self { max_version: SourceReader::MAX_VERSION }, send);
    }
}

impl SetDiagnostics {
    /// The most reports in one list (invariant 9).
    const MAX_REPORTS: usize = 100_000;

    /// Sends a list that the call `problems` would shorten, because the worker decides from all of it. Returns the list
    /// for that call if it is short, or if the worker lacks this one.
    pub fn send_if_long(
        diagnostics: Vec<Diagnostic>,
        send: impl FnOnce(&str, &[u8]) -> super::Response,
    ) -> Option<Vec<Diagnostic>> {
        if diagnostics.len() <= crate::problem::MAX_PROBLEMS {
            return Some(diagnostics);
        }

        let request = Self { diagnostics };
        let is_sent = matches!(super::Extension::call(&request, send), Ok(Some(())));
        (!is_sent).then_some(request.diagnostics)
    }

    /// The list, with the limits of `problems` on each of its reports.
    pub(crate) fn into_bounded(self) -> Vec<Diagnostic> {
        let reports = self.diagnostics.into_iter().take(Self::MAX_REPORTS);
        reports.flat_map(|report| Diagnostic::bounded(vec![report])).collect()
    }
}
