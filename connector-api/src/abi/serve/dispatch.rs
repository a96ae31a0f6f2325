//! Finds the trait method of an extension call.

use super::session::Session;
use crate::{
    SinkConnector, SinkTask, SinkTaskContext, SourceConnector, SourceTask, SourceTaskContext,
    batch_codec::SourceWriter,
    extension::{
        Extension, Response,
        calls::{
            BatchLayout, ExampleFile, Folders, HasOlderWorkers, InputFiles, Pins, ReadInventory, ReadProjection,
            RejectRecord, SetDiagnostics, SetState, WithdrawDiagnostic, WrittenOffsets,
        },
        respond,
        verify::Open,
    },
};

/// Serves a call to a source connector. `session` belongs to the same instance.
pub fn source(connector: &dyn SourceConnector, session: &mut Session, name: &str, request: &[u8]) -> Response {
    if let Some(response) = connector.extension(name, request)? {
        return Ok(Some(response));
    }

    match name {
        InputFiles::NAME => respond(request, |InputFiles { config, names }| {
            Ok(connector.input_files(&config).map(|filter| names.iter().map(|name| filter.selects(name)).collect()))
        }),
        Open::NAME => respond(request, |Open { config }| Ok(session.open_source(connector.verifier(&config)?))),
        _ => session.serve(name, request),
    }
}

/// Serves a call to a sink connector. `session` belongs to the same instance.
pub fn sink(connector: &dyn SinkConnector, session: &mut Session, name: &str, request: &[u8]) -> Response {
    if let Some(response) = connector.extension(name, request)? {
        return Ok(Some(response));
    }

    match name {
        ReadInventory::NAME => {
            respond(request, |ReadInventory { config, committed }| connector.inventory(&config, &committed))
        }
        Folders::NAME => respond(request, |Folders { config, origins }| connector.folders(&config, &origins)),
        Pins::NAME => respond(request, |Pins { config, request }| connector.pins(&config, &request)),
        ExampleFile::NAME => {
            respond(request, |ExampleFile { config, topic }| Ok(connector.example_file(&config, &topic)))
        }
        WrittenOffsets::NAME => respond(request, |WrittenOffsets { config }| connector.written_offsets(&config)),
        Open::NAME => respond(request, |Open { config }| Ok(session.open_target(connector.verifier(&config)?))),
        _ => session.serve(name, request),
    }
}

/// Serves a call to a source task.
pub fn source_task(task: &mut dyn SourceTask, name: &str, request: &[u8]) -> Response {
    if let Some(response) = task.extension(name, request)? {
        return Ok(Some(response));
    }

    match name {
        RejectRecord::NAME => respond(request, |RejectRecord { index, reason }| Ok(task.reject_record(index, &reason))),
        _ => Ok(None),
    }
}

/// Like [`source_task`], for a task whose polls `writer` encodes.
pub fn encoded_source_task(
    task: &mut dyn SourceTask,
    writer: &mut SourceWriter,
    name: &str,
    request: &[u8],
) -> Response {
    match source_task(task, name, request)? {
        None if name == BatchLayout::NAME => respond(request, |BatchLayout { max_version }| {
            writer.set_max_version(max_version);
            Ok(())
        }),
        response => Ok(response),
    }
}

/// Serves a call to a sink task.
pub fn sink_task(task: &mut dyn SinkTask, name: &str, request: &[u8]) -> Response {
    if let Some(response) = task.extension(name, request)? {
        return Ok(Some(response));
    }

    match name {
        ReadProjection::NAME => respond(request, |ReadProjection {}| Ok(task.projection())),
        _ => Ok(None),
    }
}

/// Serves the calls that both kinds of context have.
macro_rules! context_calls {
    ($context:ident, $name:ident, $request:ident) => {
        match $name {
            SetState::NAME => respond($request, |SetState { state }| {
                $context.set_state(state);
                Ok(())
            }),
            SetDiagnostics::NAME => respond($request, |all: SetDiagnostics| {
                $context.set_diagnostics(all.into_bounded());
                Ok(())
            }),
            WithdrawDiagnostic::NAME => {
                respond(
                    $request,
                    |WithdrawDiagnostic { kind, series }| Ok($context.withdraw_diagnostic(&kind, &series)),
                )
            }
            _ => Ok(None),
        }
    };
}

/// Serves a call to the context of a source task.
pub fn source_context(context: &dyn SourceTaskContext, name: &str, request: &[u8]) -> Response {
    if let Some(response) = context.extension(name, request)? {
        return Ok(Some(response));
    }

    context_calls!(context, name, request)
}

/// Serves a call to the context of a sink task.
pub fn sink_context(context: &dyn SinkTaskContext, name: &str, request: &[u8]) -> Response {
    if let Some(response) = context.extension(name, request)? {
        return Ok(Some(response));
    }

    match name {
        HasOlderWorkers::NAME => respond(request, |HasOlderWorkers {}| Ok(context.has_older_workers())),
        _ => context_calls!(context, name, request),
    }
}
