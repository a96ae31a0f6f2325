//! The connectors of the plugin library, which is built once for each test run.

use levada_connector_api::{
    Config, ConnectorContext, ConnectorInfo, ExactlyOnceSupport, OffsetChange, Result, SinkConnector, SinkTask,
    SourceConnector, SourceTask,
    abi::host::{Library, LibraryConnector, load},
};
use std::{env::consts::DLL_SUFFIX, path::PathBuf, sync::LazyLock};

static LIBRARY: LazyLock<Library> = LazyLock::new(|| {
    // SAFETY: the library is built from this workspace with the export macro.
    unsafe { load(&built()) }.unwrap()
});

/// The example `file_plugin`, which is next to the directory of this test executable.
fn built() -> PathBuf {
    let program = std::env::current_exe().unwrap();
    let library = program.parent().unwrap().with_file_name("examples").join(format!("libfile_plugin{DLL_SUFFIX}"));
    assert!(library.exists(), "run: cargo build -p {} --examples", env!("CARGO_PKG_NAME"));
    library
}

fn connector(class: &str) -> &'static LibraryConnector {
    LIBRARY.connectors.iter().find(|known| known.info.class.ends_with(class)).unwrap()
}

macro_rules! source {
    ($name:ident, $class:literal) => {
        /// The source, loaded from the library.
        pub struct $name(Box<dyn SourceConnector>);

        impl Default for $name {
            fn default() -> Self {
                Self(connector($class).source().unwrap())
            }
        }

        impl SourceConnector for $name {
            fn info(&self) -> ConnectorInfo {
                self.0.info()
            }
            fn start(&mut self, context: ConnectorContext, config: Config) -> Result<()> {
                self.0.start(context, config)
            }
            fn task_configs(&self, max_tasks: usize) -> Result<Vec<Config>> {
                self.0.task_configs(max_tasks)
            }
            fn task(&self) -> Box<dyn SourceTask> {
                self.0.task()
            }
            fn exactly_once_support(&self, config: &Config) -> ExactlyOnceSupport {
                self.0.exactly_once_support(config)
            }
            fn alter_offsets(&self, config: &Config, changes: &[OffsetChange]) -> Result<bool> {
                self.0.alter_offsets(config, changes)
            }
            fn stop(&mut self) {
                self.0.stop();
            }
        }
    };
}

macro_rules! sink {
    ($name:ident, $class:literal) => {
        /// The sink, loaded from the library.
        pub struct $name(Box<dyn SinkConnector>);

        impl Default for $name {
            fn default() -> Self {
                Self(connector($class).sink().unwrap())
            }
        }

        impl SinkConnector for $name {
            fn info(&self) -> ConnectorInfo {
                self.0.info()
            }
            fn start(&mut self, context: ConnectorContext, config: Config) -> Result<()> {
                self.0.start(context, config)
            }
            fn task_configs(&self, max_tasks: usize) -> Result<Vec<Config>> {
                self.0.task_configs(max_tasks)
            }
            fn task(&self) -> Box<dyn SinkTask> {
                self.0.task()
            }
            fn alter_offsets(&self, config: &Config, changes: &[OffsetChange]) -> Result<bool> {
                self.0.alter_offsets(config, changes)
            }
            fn stop(&mut self) {
                self.0.stop();
            }
        }
    };
}

source!(FileStreamSource, "FileStreamSourceConnector");
source!(FileSource, "FileSource");
sink!(FileStreamSink, "FileStreamSinkConnector");
sink!(FileSink, "FileSink");

/// The library has its own allocator, and the system gives the id of a thread that has ended to the next one.
#[test]
fn the_library_outlives_the_thread_that_loaded_it() {
    std::thread::spawn(|| LazyLock::force(&LIBRARY)).join().unwrap();

    for _ in 0..8 {
        let info = std::thread::spawn(|| FileSink::default().info()).join().unwrap();
        assert!(info.class.ends_with("FileSink"));
    }
}
