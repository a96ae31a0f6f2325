//! Calls through the C interface into a library in the daemon that hangs or fails.

use super::{
    InputFilter, Origin, Plugin, ProcessSettings, artifact::Artifact, dylib, processes::Processes, report,
    revision::Revision, session::LibraryCalls,
};
use levada_connector_api::{
    Config, ConfigDef, ConnectorContext, ConnectorError, ConnectorInfo, ConnectorKind, ErrorKind, Result,
    SourceConnector, SourceTask,
    abi::{host::Library, layout::PluginEntry},
    extension::{
        Extension, Response,
        calls::{InputFiles, Kinds},
        respond,
        verify::Open,
    },
    plugin_entry,
};
use levada_table_sync::setup::remote::DatabaseLibrary;
use std::{sync::Arc, time::Duration};

/// The deadline of the calls that hang, and that of all others.
const SHORT: Duration = Duration::from_millis(1);
const LONG: Duration = Duration::from_secs(600);

#[derive(Default)]
struct Faulty;

impl SourceConnector for Faulty {
    fn info(&self) -> ConnectorInfo {
        ConnectorInfo::new("Faulty", ConnectorKind::Source, "1", ConfigDef::default())
    }

    fn start(&mut self, _: ConnectorContext, _: Config) -> Result<()> {
        unreachable!("no test starts it")
    }

    fn task_configs(&self, _: usize) -> Result<Vec<Config>> {
        unreachable!("no test starts it")
    }

    fn task(&self) -> Box<dyn SourceTask> {
        unreachable!("no test starts it")
    }

    fn extension(&self, name: &str, request: &[u8]) -> Response {
        match name {
            "hang" | Open::NAME => loop {
                std::thread::park();
            },
            "echo" => Ok(Some(request.to_vec().into())),
            Kinds::NAME => Err(ConnectorError::retriable("no kinds today")),
            InputFiles::NAME => respond(request, |InputFiles { names, .. }| match names.join(" ").as_str() {
                "a b" => Ok(Some(vec![false, true])),
                "c d" => Ok(Some(vec![false, false])),
                "too few" => Ok(Some(vec![false])),
                _ => Err(ConnectorError::fatal("no such list")),
            }),
            _ => Ok(None),
        }
    }
}

fn library() -> Library {
    static ENTRY: PluginEntry = plugin_entry!(Faulty);
    // SAFETY: the macro has built the entry, which is static.
    unsafe { Library::from_entry(&raw const ENTRY) }.unwrap()
}

fn loaded(call_timeout: Duration, task_call_timeout: Duration) -> (Plugin, LibraryCalls) {
    let settings = ProcessSettings { memory_bytes: 0, call_timeout, task_call_timeout, stop_timeout: LONG };
    let calls = LibraryCalls::new(&settings);
    let processes = Arc::new(Processes::new(settings));
    let artifact = Artifact::new(Origin::Library("libfaulty.so".into()), Revision::default(), &processes);

    (dylib::plugin(library().connectors.remove(0), &Arc::new(artifact), &calls), calls)
}

#[test]
fn hanging_queries_miss_their_deadline_until_the_library_gets_no_more() {
    let queries = loaded(SHORT, LONG).0.queries();
    let failure = || queries.query("hang", &[]).unwrap_err().message;

    for _ in 0..8 {
        assert_eq!(failure(), "extension did not return within plugin.call.timeout.ms=1");
    }
    assert!(failure().starts_with("8 threads hang"));
}

#[test]
fn a_hanging_check_misses_the_deadline_of_a_task() {
    let (plugin, _) = loaded(LONG, SHORT);

    let error = plugin.source_check(&Config::new()).err().unwrap();

    assert_eq!(error.message, "extension did not return within task.call.timeout.ms=1");
}

#[test]
fn a_session_outlives_an_error_but_not_a_hang() {
    let (plugin, calls) = loaded(LONG, LONG);
    let session = calls.session(&plugin.factory).unwrap();
    assert_eq!(session(Kinds::NAME, &[]).unwrap_err().kind, ErrorKind::Retriable);
    assert_eq!(session("echo", b"hello").unwrap().unwrap(), "hello");

    let (plugin, calls) = loaded(LONG, SHORT);
    let session = calls.session(&plugin.factory).unwrap();
    session("hang", &[]).unwrap_err();
    assert_eq!(session("echo", &[]).unwrap_err().message, "an earlier call has not returned");
}

#[test]
fn one_call_asks_about_all_input_files_and_its_failure_is_an_error() {
    let filter = InputFilter::of_library(&loaded(LONG, LONG).0, Config::new());
    let selects = |names: &str| filter.selects_any(names.split_whitespace().map(str::to_owned).collect());

    assert!(selects("a b").unwrap());
    assert!(!selects("c d").unwrap());
    assert!(!selects("").unwrap());
    assert_eq!(selects("e").unwrap_err().message, "no such list");
    assert!(selects("too few").unwrap_err().message.contains("a result for each name"));
}

#[test]
fn the_scan_rejects_a_library_whose_class_cannot_describe_itself() {
    assert_eq!(report::describe(&library())["refused"], "its class Faulty could not describe itself: no kinds today");
}
