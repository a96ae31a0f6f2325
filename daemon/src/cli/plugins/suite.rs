//! Connects the conformance suite of `connector-api` to a plugin's process and to the user's shell commands. Like that
//! suite, it panics when a check fails. Each function returns notes on what it has covered.

use crate::cli::{CliError, duration};
use clap::Args;
use levada_connect::plugin::{Code, Component, Factory, Plugin};
use levada_connector_api::{
    Config, ErrorKind, Schema, SchemaType, SinkConnector, SinkRecord, SourceConnector, SourceRecord, TopicPartition,
    Value,
    abi::stage::{BatchRecord, Outcome, read_outcomes},
    testkit::{self, GroupOffsets, SinkCase, SinkRun, SourceReplay, succeeded},
};
use levada_connector_support::plain_event::{PlainEvent, event_schema};
use levada_env::{Rng, SystemRng, thread};
use levada_plugin_host::{ClassKind, StageSpec};
use std::{
    cell::RefCell,
    process::{Command, Stdio},
    sync::Arc,
    time::Duration,
};

/// The connector's name, and the topic of test records.
const NAME: &str = "levada_test";
/// No other test record is in this partition, so a sink that stores its offsets cannot skip the tombstone.
const TOMBSTONE_PARTITION: i32 = 2;
/// A process ends in the background, and may hold a lock on the sink's target until then.
const EXIT_TIME: Duration = Duration::from_millis(300);

/// The options of the suite.
#[derive(Args, Clone, Debug)]
pub(in crate::cli) struct SuiteArgs {
    /// A key of the configuration; repeatable
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = key_and_value)]
    keys: Vec<(String, String)>,

    /// For a source: a shell command that adds at least one record to its input
    #[arg(long, value_name = "COMMAND")]
    feed: Option<String>,

    /// For an at-least-once source: accept records that come again after their checkpoint
    #[arg(long)]
    allow_duplicates: bool,

    /// For a source: a field that changes with each read, such as value.fetched_at; repeatable
    #[arg(long = "ignore", value_name = "FIELD")]
    ignored: Vec<String>,

    /// For a source: the time without a record after which its input counts as read
    #[arg(long, value_name = "DURATION", default_value = "500ms", value_parser = duration::named_ms)]
    idle_ms: u64,

    /// For a source: how long to wait for a record that must come
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration::named_ms)]
    wait_ms: u64,

    /// For a sink: a shell command that prints what the sink has written, in any text format
    #[arg(long, value_name = "COMMAND")]
    read: Option<String>,

    /// For a sink: require that a crash leaves no duplicates
    #[arg(long)]
    exactly_once: bool,

    /// For a sink: send no tombstone, because its topics never have one
    #[arg(long)]
    no_tombstones: bool,

    /// For a transform that filters: accept that it drops the test record
    #[arg(long)]
    allow_drop: bool,

    /// For a sink or transform: send this JSON, with a unique string in place of each "ID" [default: a struct of id and text]
    #[arg(long, value_name = "JSON", value_parser = |text: &str| text.parse::<serde_json::Value>())]
    value: Option<serde_json::Value>,
}

fn key_and_value(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("write it as KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

pub(super) fn connector(plugin: &Plugin, arguments: &SuiteArgs) -> Result<Vec<String>, CliError> {
    let mut config = testkit::config([("name", NAME)]);
    config.extend(arguments.keys.iter().cloned());
    if let Err(errors) = plugin.info.config_def.check(&config) {
        return Err(CliError::config(format!("{errors}\nPass each key with --set KEY=VALUE.")));
    }
    testkit::check_keys(&plugin.info, &config);

    match (&plugin.factory, &arguments.read) {
        (Factory::Source(new), _) => Ok(source(&|| succeeded("create", new()), config, arguments)),
        (Factory::Sink(new), Some(read)) => Ok(sink(&|| succeeded("create", new()), config, read, arguments)),
        (Factory::Sink(_), None) => {
            Err(CliError::config("pass --read with a command that prints what the sink has written".to_owned()))
        }
    }
}

fn source(new: &dyn Fn() -> Box<dyn SourceConnector>, config: Config, arguments: &SuiteArgs) -> Vec<String> {
    let mut replay = SourceReplay::new(new, config);
    replay.allows_duplicates = arguments.allow_duplicates;
    replay.ignored_fields.extend(arguments.ignored.iter().cloned());
    replay.idle_time = Duration::from_millis(arguments.idle_ms);
    replay.timeout = Duration::from_millis(arguments.wait_ms);

    let replayed = replay.check(&mut || {
        let Some(command) = &arguments.feed else { return 0 };
        shell(command);
        1
    });

    let mut notes = vec![format!("Compared {} records through {} resumes.", replayed.records, replayed.resumes)];
    if !replayed.became_idle {
        notes.push("Not checked: the wait of an idle task, because the input did not end.".to_owned());
    } else if arguments.feed.is_none() {
        notes.push("Not checked: input that arrives after the last checkpoint. Pass --feed.".to_owned());
    }
    if !replayed.ignored_fields.is_empty() {
        let fields = Vec::from_iter(replayed.ignored_fields).join(", ");
        notes.push(format!("Not compared, because they change with each read: {fields}."));
    }
    notes
}

fn sink(new: &dyn Fn() -> Box<dyn SinkConnector>, config: Config, read: &str, arguments: &SuiteArgs) -> Vec<String> {
    // The target may hold the records of earlier runs.
    let run = SystemRng.next_u64();
    let id = |partition: i32, offset: i64| format!("{run:016x}-{partition}-{offset:03}");
    let sent = RefCell::new(Vec::new());

    // A node applies the transforms of the sink's preset. `--value` gives the record as the sink gets it.
    let takes_changes = new().preset_defaults(&config).values().any(|value| value == "PlainEvents");
    let sample = |id: &str| {
        let row = sample(id, arguments);
        if takes_changes && arguments.value.is_none() { insertion(id, row.value) } else { row }
    };

    let case = SinkCase {
        new: &|| {
            thread::block_for(EXIT_TIME);
            new()
        },
        config,
        broken: Config::new(),
        wrong: &[],
        record: &|partition, offset| {
            let SourceRecord { value_schema, value, .. } = sample(&id(partition, offset));
            SinkRecord { value_schema, ..testkit::record(NAME, partition, offset, value) }
        },
        shown: &|record| {
            let id = id(record.partition, record.offset);
            if !sent.borrow().contains(&id) {
                sent.borrow_mut().push(id.clone());
            }
            id
        },
        // A table has no order, so the ids are listed as they were sent, once for each line that has them.
        read: &|| {
            let target = shell(read);
            let copies =
                |id: &String| vec![id.clone(); target.lines().filter(|line| line.contains(id.as_str())).count()];
            sent.borrow().iter().flat_map(copies).collect()
        },
        exactly_once: arguments.exactly_once,
    };
    testkit::check_delivery(&case);

    let mut notes =
        vec![format!("Found all {} records in the target, through a stop and a crash.", sent.borrow().len())];
    if !arguments.no_tombstones && !takes_changes {
        notes.push(check_tombstone(&case, &id(TOMBSTONE_PARTITION, 0)).to_owned());
    }
    notes
}

/// A sink may write a tombstone, ignore it, or reject it as an invalid record. Any other failure is a bug.
fn check_tombstone(case: &SinkCase<'_>, key: &str) -> &'static str {
    let partition = TopicPartition { topic: NAME.into(), partition: TOMBSTONE_PARTITION };
    let mut group = GroupOffsets::new();
    let mut run =
        succeeded("start or open", SinkRun::start(&mut *(case.new)(), case.config.clone(), &[partition], &group));

    let tombstone = SinkRecord {
        key_schema: Some(Arc::new(Schema::new(SchemaType::String))),
        key: Value::string(key.to_owned()),
        ..testkit::record(NAME, TOMBSTONE_PARTITION, 0, Value::Null)
    };
    let outcome = run.put(&[tombstone]).and_then(|()| run.commit(&mut group));
    run.stop();

    if outcome.as_ref().is_err_and(|error| error.kind == ErrorKind::Data) {
        return "It rejects a tombstone as an invalid record.";
    }
    succeeded("a tombstone, whose value is null (pass --no-tombstones if its topics never have one)", outcome);
    "It accepts a tombstone."
}

pub(super) fn transform(component: &Component, arguments: &SuiteArgs) -> Vec<String> {
    let Code::Process(host) = succeeded("start", component.open_alone(&Config::new())) else {
        unreachable!("the default placement is a process")
    };
    let config = arguments.keys.iter().cloned().collect();
    let spec = StageSpec { kind: ClassKind::Transformation, class: component.class.clone(), config, is_key: false };
    let stage = succeeded("create", host.stage(&spec));

    for (call, record) in [("apply", sample("1", arguments)), ("a tombstone", SourceRecord::new(NAME, Value::Null))] {
        let may_drop = arguments.allow_drop || record.value.is_null();
        let response = SourceRecord::write_batch(&[record]).and_then(|batch| stage.apply(&batch));
        match succeeded(call, response.and_then(|response| read_outcomes(response, 1))).pop() {
            Some(Outcome::Changed(record)) => testkit::check_schemas(&record),
            Some(Outcome::Failed(error)) => succeeded(call, Err(error)),
            Some(Outcome::Dropped) => assert!(
                may_drop,
                "it has dropped the test record. Check that it returns the record; if it is a filter, pass --value with \
                 a record that it keeps, or --allow-drop"
            ),
            Some(Outcome::Unchanged) | None => {}
        }
    }
    vec!["It accepts a record and a tombstone, and its results match their schemas.".to_owned()]
}

fn sample(id: &str, arguments: &SuiteArgs) -> SourceRecord {
    if let Some(template) = &arguments.value {
        let json = template.to_string().replace("\"ID\"", &format!("\"{id}\"")).parse::<serde_json::Value>();
        return SourceRecord::new(NAME, succeeded("--value", json.map_err(Into::into)).into());
    }

    let fields = ["id", "text"].map(|name| (name, Arc::new(Schema::new(SchemaType::String))));
    let schema = Arc::new(Schema::structure(fields));
    let values = [id, "it's \"é\""].map(|text| Value::string(text.to_owned()));
    let value = Value::structure(Arc::clone(&schema), values.to_vec());
    SourceRecord { value_schema: Some(schema), ..SourceRecord::new(NAME, value) }
}

/// What a sink with `preset=changes` gets when `row` is inserted.
fn insertion(id: &str, row: Value) -> SourceRecord {
    let key = Schema::structure([("id", Arc::new(Schema::new(SchemaType::String)))]);
    let event = PlainEvent {
        database: Value::string(NAME),
        schema: Value::string("public"),
        table: Value::string(NAME),
        operation: "insert",
        commit_time_ms: Some(0),
        key: Value::structure(Arc::new(key), vec![Value::string(id.to_owned())]),
        row,
        before: Value::Null,
    };

    let members = event.into_members(Value::Int64);
    let schema = Arc::new(event_schema(&members));
    let value = Value::structure(Arc::clone(&schema), members.into_iter().map(|(_, value)| value).collect());
    SourceRecord { value_schema: Some(schema), ..SourceRecord::new(NAME, value) }
}

/// Returns the command's output.
fn shell(command: &str) -> String {
    let output = Command::new("sh").args(["-c", command]).stderr(Stdio::inherit()).output();
    let output = succeeded("sh", output.map_err(Into::into));

    assert!(output.status.success(), "`{command}` ended with {}", output.status);
    String::from_utf8_lossy(&output.stdout).into_owned()
}
