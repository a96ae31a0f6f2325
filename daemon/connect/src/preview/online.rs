//! A preview on a node: validate, read, transform, and describe the writes. Everything here blocks.

use super::{
    Preview, PreviewError, Request,
    chain::Chain,
    codec::{Codec, unconverted},
    error::with_causes,
    model::{Trace, Write},
    redact::Redactor,
    report::Report,
    sample, topics,
};
use crate::{
    plugin::{Factory, Registry},
    sink_task::SinkTaskOptions,
    stages::{PluginStages, with_password_keys},
    validate::{self, Converters, EndpointVariables, Validation, reserved_topic_text},
    worker::WorkerOptions,
};
use levada_bus::Bus;
use levada_connector_api::{
    Config, ErrorKind, PreviewLimits, SinkConnector, SinkRecord, SourceConnector, SourceRecord,
};
use levada_converters::BuiltinRegistry;
use levada_env::{Instant, blocking::block_on, time::Duration};
use serde_json::Value as Json;
use std::sync::Arc;

const DEFAULT_RECORDS: usize = 10;
const MAX_RECORDS: usize = 1000;
/// The limit for what is read, and for the response.
const MAX_BYTES: usize = 4 << 20;
/// The limit for reading, and again for a sink's plan.
const MAX_TIME: Duration = Duration::from_secs(10);

/// The parts of the worker that a preview uses.
pub(crate) struct Node {
    pub(crate) plugins: Arc<Registry>,
    pub(crate) converters: Arc<dyn Converters>,
    pub(crate) options: Arc<WorkerOptions>,
    pub(crate) bus: Arc<dyn Bus>,
    pub(crate) schemas: BuiltinRegistry,
    /// Further keys for a source, with what its tasks have stored.
    pub(crate) source_state: Config,
    /// Whether a connector with the request's name is stored.
    pub(crate) is_stored: bool,
}

impl Node {
    pub(super) fn preview(&self, request: &Request) -> Result<Preview, PreviewError> {
        let records = record_limit(request)?;
        let Validation { plugin, warnings, .. } = self.validate(request)?;
        let stored = request.config.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect();
        let resolved = self.options.providers.resolve(&stored);
        let config = resolved.map_err(|error| PreviewError::Invalid(error.to_string()))?.config;
        let redactor = Redactor::new(&with_password_keys(&plugin.info.config_def, &self.plugins, &config), &config);
        let effective = self.options.policy.presets().apply(&plugin, config);
        let config = effective.map_err(|error| redactor.error(error.into()))?.config;
        let stages = PluginStages::for_request(&self.plugins);
        let mut report = Report::new(plugin.info.kind, &redactor, MAX_BYTES);
        for warning in warnings {
            report.note(warning);
        }
        let run = || -> Result<Preview, PreviewError> {
            let mut run = Run {
                node: self,
                class: &plugin.info.class,
                config: &config,
                input: request.input.as_deref().map(|input| input.get(..records).unwrap_or(input)),
                limits: PreviewLimits::new(records, MAX_BYTES, MAX_TIME.min(self.options.call_timeout / 3)),
                codec: Codec::new(&config, &self.options, &self.schemas, &stages)?,
                stages: &stages,
                report,
            };
            match &plugin.factory {
                Factory::Source(create) => run.source(&*create()?)?,
                Factory::Sink(create) => run.sink(&*create()?)?,
            }
            Ok(run.report.finish())
        };
        run().map_err(|error| redactor.error(error))
    }

    /// Validates as for creating the connector, but skips the plugin's own rules, because they may send requests or run
    /// configured statements. The connector checks its keys in its `preview` method instead.
    fn validate(&self, request: &Request) -> Result<Validation, PreviewError> {
        let providers = &self.options.providers;
        let mut policy = self.options.policy.offline();
        if self.is_stored {
            policy.endpoint_variables = EndpointVariables::default();
        }

        let validation =
            validate::validate(&self.plugins, &*self.converters, &policy, providers, &request.config, None)
                .map_err(|error| PreviewError::Invalid(error.to_string()))?;
        match validation.rejection() {
            Some(message) => Err(PreviewError::Invalid(message)),
            None => Ok(validation),
        }
    }
}

fn record_limit(request: &Request) -> Result<usize, PreviewError> {
    let limit = request.limit.unwrap_or_else(|| request.input.as_ref().map_or(DEFAULT_RECORDS, |all| all.len().max(1)));
    if (1..=MAX_RECORDS).contains(&limit) {
        return Ok(limit);
    }
    Err(PreviewError::Invalid(format!("a preview shows 1 to {MAX_RECORDS} records, not {limit}; change \"limit\"")))
}

/// One preview of a valid, resolved configuration.
struct Run<'a> {
    node: &'a Node,
    class: &'a str,
    config: &'a Config,
    input: Option<&'a [Json]>,
    limits: PreviewLimits,
    codec: Codec,
    stages: &'a PluginStages<'a>,
    report: Report<'a>,
}

impl Run<'_> {
    fn source(&mut self, connector: &dyn SourceConnector) -> Result<(), PreviewError> {
        let mut chain = Chain::new(self.config, self.stages)?;
        let reserved = self.node.options.policy.restrictions.reserved_topics();
        for record in self.source_records(connector)? {
            let Some((mut trace, output)) = chain.trace(record, self.report.bytes_left()) else {
                self.report.truncate();
                break;
            };
            let mut write = None;
            if let Some(output) = output {
                let topic = output.topic.to_string();
                match self.codec.serialize(&output) {
                    _ if reserved.contains(&topic) => trace.error = Some(reserved_topic_text(&topic)),
                    Err(error) => trace.error = Some(error.to_string()),
                    Ok(detail) => write = Some((topic, detail)),
                }
                trace.output.take_if(|_| write.is_none());
            }
            let Some(index) = self.report.record(trace) else { break };
            if let Some((target, detail)) = write {
                self.report.write(Write { records: vec![index], target, detail, error: None });
            }
        }
        Ok(())
    }

    fn source_records(&mut self, connector: &dyn SourceConnector) -> Result<Vec<SourceRecord>, PreviewError> {
        if let Some(input) = self.input {
            return sample::source_records(self.config, input);
        }
        let deadline = Instant::now() + self.limits.timeout;
        let config = self.config.clone().into_iter().chain(self.node.source_state.clone()).collect();
        let Some(preview) = connector.preview_with_findings(&config, &self.limits)? else {
            self.report.note(format!(
                "{} cannot preview its records with this configuration; provide sample input to test the transforms",
                self.class
            ));
            return Ok(Vec::new());
        };
        for finding in preview.findings {
            self.report.note(finding.message);
        }

        let mut records = preview.records;
        records.truncate(self.limits.records);
        if records.len() < self.limits.records && Instant::now() >= deadline {
            self.report.truncate();
        } else if records.is_empty() {
            self.report.note("the source has no records yet; provide sample input instead");
        }
        Ok(records)
    }

    fn sink(&mut self, connector: &dyn SinkConnector) -> Result<(), PreviewError> {
        let mut chain = Chain::new(self.config, self.stages)?;
        let (mut outputs, mut indexes) = (Vec::new(), Vec::new());
        for input in self.sink_records()? {
            let traced = match input {
                Ok(record) => chain.trace(record, self.report.bytes_left()),
                Err(rejected) => Some((*rejected, None)),
            };
            let added = traced.and_then(|(trace, output)| Some((self.report.record(trace)?, output)));
            let Some((index, output)) = added else {
                self.report.truncate();
                break;
            };
            if let Some(output) = output {
                outputs.push(output);
                indexes.push(index);
            }
        }
        match connector.preview(self.config, &outputs, &self.limits) {
            Ok(Some(planned)) => {
                for write in planned {
                    let records = write.records.iter().filter_map(|at| indexes.get(*at).copied()).collect();
                    self.report.write(Write {
                        records,
                        target: write.target,
                        detail: write.detail,
                        error: write.error,
                    });
                }
            }
            Ok(None) => self.report.note(format!("{} cannot preview what it would write", self.class)),
            Err(error) if error.kind == ErrorKind::Config => return Err(error.into()),
            // The traces are still useful.
            Err(error) => self.report.write(Write {
                records: indexes,
                target: String::new(),
                detail: String::new(),
                error: Some(with_causes(&error)),
            }),
        }
        Ok(())
    }

    /// Reads the sink's input records. A record that the converters reject is returned as a trace of that failure.
    fn sink_records(&mut self) -> Result<Vec<Result<SinkRecord, Box<Trace>>>, PreviewError> {
        if let Some(input) = self.input {
            return Ok(sample::sink_records(self.config, input)?.into_iter().map(Ok).collect());
        }
        let Node { options, bus, schemas, .. } = self.node;
        let config = options.clients.under(self.config.clone());
        let name = config.get("name").map_or("", String::as_str);
        let task = SinkTaskOptions::from_config(name, &config, options.times, "connector-preview".to_owned());
        let mut task = task.map_err(|error| PreviewError::Invalid(error.to_string()))?;
        task.consumer.excluded_topics = options.policy.restrictions.reserved_topics();
        let fetched = block_on(&schemas.runtime, async {
            let bus = bus.for_connector(&config).unwrap_or_else(|| Arc::clone(bus));
            topics::first_records(&*bus, &task, &self.limits).await
        })?;
        for topic in &fetched.missing {
            self.report.note(format!("topic {topic} does not exist"));
        }
        if fetched.is_truncated {
            self.report.truncate();
        } else if fetched.records.is_empty() {
            self.report.note("the topics have no records; provide sample input instead");
        }
        let converted = fetched.records.iter().map(|(from, raw)| {
            self.codec.deserialize(from, raw).map_err(|error| {
                let error = Some(error.to_string());
                Box::new(Trace {
                    input: unconverted(from, raw),
                    types: Json::Null,
                    times: Json::Null,
                    steps: Vec::new(),
                    output: None,
                    error,
                })
            })
        });
        Ok(converted.collect())
    }
}
