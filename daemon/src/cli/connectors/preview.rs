//! `levada connectors preview`: a connector's first records, with a diff after each transform.

use super::deployed;
use crate::cli::{
    CliError,
    output::{Output, Tone, clean, painted, say},
    remote::{Access, Rest},
};
use crate::connector_files::{self, Definition};
use crate::input_file;
use clap::Args;
use levada_connector_api::config::HIDDEN;
use levada_telemetry::plural::counted;
use reqwest::Method;
use serde_json::{Map, Value as Json, json};
use std::{
    collections::HashMap,
    fmt::Write,
    path::{Path, PathBuf},
};

/// The most records that a node previews.
const MAX_ON_NODE: usize = 1000;

/// `levada connectors preview`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  levada connectors preview orders.yaml -n 3
  levada connectors preview orders.yaml --input samples.jsonl
  levada consume orders -n 5 -o json | levada connectors preview sink.yaml --input -

With --input, the transforms run locally, without a node, unless --url or --context selects one. The command exits with 1 if a record fails.")]
pub(in crate::cli) struct PreviewArgs {
    /// File that defines one connector; `-` is standard input
    pub file: PathBuf,

    /// Maximum number of records [default: 10, or all of --input]
    #[arg(long, short = 'n', value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub count: Option<u32>,

    /// Use these records instead of reading: JSON objects with value and optionally key, topic, partition, timestamp and headers
    #[arg(long, value_name = "FILE")]
    pub input: Option<PathBuf>,
}

pub(super) async fn run(rest: &Rest, arguments: &PreviewArgs, access: &Access) -> Result<(), CliError> {
    let definition = connector_files::load_one(&arguments.file)?;
    let mut input = arguments.input.as_deref().map(read_samples).transpose()?;
    if let (Some(input), Some(count)) = (&mut input, arguments.count) {
        input.truncate(count as usize);
    }
    let data = match input {
        Some(input) if !access.names_node() => {
            let config = definition.config.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
            levada_connect::preview::offline(&config, &input).map_err(|error| CliError::config(error.to_string()))?
        }
        input => on_node(rest, &definition, arguments.count, input).await?,
    };
    let failures =
        items(&data["records"]).iter().chain(items(&data["writes"])).filter(|one| !one["error"].is_null()).count();
    let names = items(&data["records"])
        .iter()
        .filter_map(|record| record["output"]["topic"].as_str())
        .map(str::to_owned)
        .collect();
    let output = Output { text: render(&data, painted()), names, data };
    output.print(access.output)?;
    items(&output.data["notes"]).iter().filter_map(Json::as_str).for_each(say);
    if output.data["truncated"] == true {
        say("the preview reached a limit and is incomplete");
    }
    if failures == 0 { Ok(()) } else { Err(CliError::runtime(counted(failures, "error", "errors"))) }
}

async fn on_node(
    rest: &Rest,
    definition: &Definition,
    count: Option<u32>,
    input: Option<Vec<Json>>,
) -> Result<Json, CliError> {
    let has_hidden = definition.config.values().any(|value| value.as_deref() == Some(HIDDEN));
    let stored = if has_hidden { deployed::fetch(rest, &definition.name).await? } else { None };
    let config = definition.with_stored_secrets(stored.as_ref().map(|stored| &stored.config))?;
    let limit = input.as_ref().map_or(count.unwrap_or(10) as usize, |input| input.len().min(MAX_ON_NODE));
    let mut body = json!({ "config": config, "limit": limit });
    if !definition.name.is_empty() {
        body["name"] = json!(definition.name);
    }
    if let Some(input) = input {
        body["input"] = input.into();
    }
    Ok(rest.call(Method::POST, &["v1", "preview"], &[], Some(&body)).await?)
}

fn items(list: &Json) -> &[Json] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn read_samples(path: &Path) -> Result<Vec<Json>, CliError> {
    let text = input_file::read_input(path).map_err(|cause| CliError::unreadable(path, &cause))?;
    let invalid = |reason: String| CliError::config(format!("--input {}: {reason}", path.display()));
    let mut records = Vec::new();
    for value in serde_json::Deserializer::from_str(&text).into_iter() {
        match value.map_err(|cause| invalid(format!("invalid JSON: {cause}")))? {
            Json::Array(list) => records.extend(list),
            record => records.push(record),
        }
    }
    if let Some(index) = records.iter().position(|record| record.get("value").is_none()) {
        return Err(invalid(format!("record {} has no \"value\"; write {{\"value\": {{...}}}}", index + 1)));
    }
    if records.is_empty() {
        return Err(invalid("there are no records".to_owned()));
    }
    records.iter_mut().filter_map(Json::as_object_mut).for_each(adapt_consumed);
    Ok(records)
}

/// Converts a line of `consume -o json`, which has an offset, JSON inside strings, and a `name` for each header.
fn adapt_consumed(record: &mut Map<String, Json>) {
    if record.shift_remove("offset").is_none() {
        return;
    }
    for (_, part) in record.iter_mut().filter(|(name, _)| matches!(name.as_str(), "key" | "value")) {
        if let Some(parsed) = part.as_str().and_then(|text| serde_json::from_str(text).ok()) {
            *part = parsed;
        }
    }
    let headers = record.get_mut("headers").and_then(Json::as_array_mut).into_iter().flatten();
    for header in headers.filter(|header| header.get("name").is_some()) {
        *header = json!({ "key": header["name"], "value": header["value"] });
    }
}

/// A record's leaves as (path, JSON text), in order.
fn leaves(record: &Json) -> Vec<(String, String)> {
    fn walk(path: String, value: &Json, out: &mut Vec<(String, String)>) {
        match value {
            Json::Object(members) if !members.is_empty() => {
                for (name, member) in members {
                    let is_plain = !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || c == '_');
                    walk(
                        if is_plain { format!("{path}.{name}") } else { format!("{path}[{}]", json!(name)) },
                        member,
                        out,
                    );
                }
            }
            _ => out.push((path, value.to_string())),
        }
    }
    let mut out = Vec::new();
    for part in ["topic", "partition", "timestamp", "key", "value"] {
        if part == "value" || !record[part].is_null() {
            walk(part.to_owned(), &record[part], &mut out);
        }
    }
    for header in items(&record["headers"]) {
        walk(format!("headers[{}]", header["key"]), &header["value"], &mut out);
    }
    out
}

/// The leaves of `all` that `other` lacks. A header may be repeated, so each leaf of `other` matches once.
fn without(all: &[(String, String)], other: &[(String, String)]) -> Vec<(String, String)> {
    let mut unmatched = HashMap::<_, usize>::new();
    for leaf in other {
        *unmatched.entry(leaf).or_default() += 1;
    }
    let mut lacking = Vec::new();
    for leaf in all {
        match unmatched.get_mut(leaf) {
            Some(count) if *count > 0 => *count -= 1,
            _ => lacking.push(leaf.clone()),
        }
    }
    lacking
}

struct Report {
    text: String,
    painted: bool,
}

impl Report {
    fn line(&mut self, indent: usize, tone: Tone, text: &str) {
        for line in text.lines() {
            // Writing to a String cannot fail.
            let _ = writeln!(self.text, "{:indent$}{}", "", tone.paint(&clean(line), self.painted));
        }
    }

    fn leaves(&mut self, sign: char, tone: Tone, leaves: &[(String, String)]) {
        for (path, value) in leaves {
            self.line(2, tone, &format!("{sign} {path}: {value}"));
        }
    }

    fn record(&mut self, record: &Json) {
        let mut before = leaves(&record["input"]);
        self.line(2, Tone::Faint, "input");
        self.leaves(' ', Tone::Plain, &before);
        for step in items(&record["steps"]) {
            let text = |name: &str| step[name].as_str().unwrap_or_default();
            let class = text("type").rsplit('.').next().unwrap_or_default();
            let tone = match text("outcome") {
                "failed" => Tone::Bad,
                "dropped" => Tone::Warning,
                _ => Tone::Faint,
            };
            self.line(2, tone, &format!("{} ({class}): {}", text("transform"), text("outcome")));
            if step["error"] != record["error"] {
                self.line(4, Tone::Bad, text("error"));
            }
            if !step["record"].is_null() {
                let after = leaves(&step["record"]);
                self.leaves('-', Tone::Bad, &without(&before, &after));
                self.leaves('+', Tone::Good, &without(&after, &before));
                before = after;
            }
        }
        if let Some(error) = record["error"].as_str() {
            self.line(2, Tone::Bad, &format!("error: {error}"));
        } else if !record["output"].is_null() {
            let output = leaves(&record["output"]);
            let is_same = output == leaves(&record["input"]);
            self.line(2, Tone::Faint, if is_same { "output: same as input" } else { "output" });
            self.leaves(' ', Tone::Plain, if is_same { &[] } else { &output });
        }
    }

    fn write(&mut self, write: &Json) {
        let text = |name: &str| write[name].as_str().unwrap_or_default();
        let numbers = items(&write["records"]).iter().filter_map(Json::as_u64).map(|index| (index + 1).to_string());
        let numbers = numbers.collect::<Vec<_>>().join(", ");
        let records = if numbers.is_empty() { numbers } else { format!(" (records {numbers})") };
        self.line(0, Tone::Plain, &format!("Write to {}{records}", text("target")));
        self.line(2, Tone::Plain, text("detail"));
        self.line(2, Tone::Bad, text("error"));
    }
}

fn render(preview: &Json, painted: bool) -> String {
    let mut report = Report { text: String::new(), painted };
    let records = items(&preview["records"]);
    for (number, record) in (1..).zip(records) {
        report.line(0, Tone::Plain, &format!("Record {number}"));
        report.record(record);
        report.text.push('\n');
    }
    for write in items(&preview["writes"]) {
        report.write(write);
        report.text.push('\n');
    }
    let failed = records.iter().filter(|record| !record["error"].is_null()).count();
    let passed = records.iter().filter(|record| record["error"].is_null() && !record["output"].is_null()).count();
    let total = counted(records.len(), "record", "records");
    format!("{}{total}: {passed} passed, {} dropped, {failed} failed\n", report.text, records.len() - passed - failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shows_a_diff_after_each_transform() {
        let input = json!({"topic": "t", "value": {"a": 1, "b": {"c.d": "x"}}, "headers": [{"key": "h", "value": 1}]});
        let output =
            json!({"topic": "t", "value": {"a": 2}, "headers": [{"key": "h", "value": 1}, {"key": "h", "value": 1}]});
        let preview = json!({
            "records": [
                {"input": input, "steps": [{"transform": "set", "type": "x.Set", "outcome": "changed", "record": output}], "output": output},
                {"input": {"value": null}, "steps": [{"transform": "big", "type": "Filter", "outcome": "dropped"}]},
                {"input": {"value": 1}, "steps": [{"transform": "big", "type": "Filter", "outcome": "failed", "error": "e"}], "error": "e"},
            ],
            "writes": [{"records": [0], "target": "public.t", "detail": "CREATE TABLE t\nINSERT"}],
        });
        let expected = r#"Record 1
  input
    topic: "t"
    value.a: 1
    value.b["c.d"]: "x"
    headers["h"]: 1
  set (Set): changed
  - value.a: 1
  - value.b["c.d"]: "x"
  + value.a: 2
  + headers["h"]: 1
  output
    topic: "t"
    value.a: 2
    headers["h"]: 1
    headers["h"]: 1

Record 2
  input
    value: null
  big (Filter): dropped

Record 3
  input
    value: 1
  big (Filter): failed
  error: e

Write to public.t (records 1)
  CREATE TABLE t
  INSERT

3 records: 1 passed, 1 dropped, 1 failed
"#;
        assert_eq!(render(&preview, false), expected);
    }

    #[test]
    fn reads_the_output_of_consume() {
        let mut record =
            json!({"offset": 1, "key": "k", "value": "{\"a\":1}", "headers": [{"name": "h", "value": "v"}]});
        adapt_consumed(record.as_object_mut().unwrap());
        assert_eq!(record, json!({"key": "k", "value": {"a": 1}, "headers": [{"key": "h", "value": "v"}]}));
    }
}
