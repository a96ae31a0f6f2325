//! Keys of the sinks.

use levada_connector_api::{Config, ConfigEnum, ConnectorConfig, Result, config::KeyError};

/// What to do when the file does not match the committed offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(super) enum OnMismatch {
    /// The task fails.
    Fail,
    /// Lines are appended to the file as it is.
    Append,
}

/// Keys of `FileStreamSink`: Apache's own, and those of appending.
#[derive(Debug, ConnectorConfig)]
#[config(rule = exactly_once_needs_file)]
pub(super) struct FileStreamSinkConfig {
    /// Destination file. Without it lines go to the standard output.
    #[config(importance = "high")]
    pub file: Option<String>,
    /// Whether lines are written exactly once, even after a crash: the length of the file is stored with the offsets,
    /// and on start the file is truncated to that length. No other program may write to the file then.
    #[config(key = "exactly.once", default = "false")]
    pub exactly_once: bool,
    /// Keys that both sinks share.
    #[config(flatten)]
    pub appending: AppendingConfig,
}

/// Keys of `FileSink`.
#[derive(Debug, ConnectorConfig)]
pub(super) struct FileSinkConfig {
    /// Destination file. Its directory must exist.
    #[config(importance = "high", non_empty, required, group = "Local files")]
    pub path: String,
    /// Whether lines are written exactly once, even after a crash: the length of the file is stored with the offsets,
    /// and on start the file is truncated to that length. No other program may write to the file then.
    #[config(key = "exactly.once", default = "true")]
    pub exactly_once: bool,
    /// Keys that both sinks share.
    #[config(flatten)]
    pub appending: AppendingConfig,
}

/// Keys that both sinks share.
#[derive(Debug, ConnectorConfig)]
pub(super) struct AppendingConfig {
    /// With `exactly.once`, what to do when the file has been replaced or its content does not match the committed
    /// offsets. `fail` fails the task; `append` continues at the current end of the file, which may duplicate or lose
    /// lines.
    #[config(key = "on.mismatch", default = "fail", importance = "low")]
    pub on_mismatch: OnMismatch,
    /// Bytes that are buffered before they are written.
    #[config(key = "buffer.bytes", default = "1048576", min = 1, max = 67108864, importance = "low")]
    pub buffer_bytes: i32,
    /// Number of bytes written after which the sink requests an early offset commit.
    #[config(key = "commit.bytes", default = "67108864", min = 1, importance = "low")]
    pub commit_bytes: i32,
}

fn exactly_once_needs_file(config: &Config) -> Vec<KeyError> {
    let on = config.get("exactly.once").is_some_and(|text| text.trim().eq_ignore_ascii_case("true"));
    if on && config.get("file").is_none_or(|file| file.trim().is_empty()) {
        return vec![KeyError::invalid(
            "exactly.once",
            "true",
            "the standard output can't be written exactly once; set `file`",
        )];
    }
    Vec::new()
}

/// The settings of a task.
pub(super) struct TaskSettings {
    /// The key that holds the path, for error messages.
    pub key: &'static str,
    /// The file; `None` for the standard output.
    pub path: Option<String>,
    /// Whether lines must not be duplicated after a crash.
    pub exactly_once: bool,
    /// What to do when the file does not match the committed offsets.
    pub on_mismatch: OnMismatch,
    /// Bytes that are buffered before a write.
    pub buffer_bytes: usize,
    /// Bytes after which a commit is requested.
    pub commit_bytes: u64,
}

impl TaskSettings {
    fn new(key: &'static str, path: Option<String>, exactly_once: bool, appending: &AppendingConfig) -> Self {
        let positive = |number: i32| number.max(1).unsigned_abs();
        Self {
            key,
            path,
            exactly_once,
            on_mismatch: appending.on_mismatch,
            buffer_bytes: positive(appending.buffer_bytes) as usize,
            commit_bytes: u64::from(positive(appending.commit_bytes)),
        }
    }

    /// Parses the configuration of a `FileStreamSink` task.
    pub(crate) fn of_file_stream(config: &Config) -> Result<Self> {
        let typed = FileStreamSinkConfig::parse(config)?;
        let path = typed.file.filter(|file| !file.is_empty());
        Ok(Self::new("file", path, typed.exactly_once, &typed.appending))
    }

    /// Parses the configuration of a `FileSink` task.
    pub(crate) fn of_file(config: &Config) -> Result<Self> {
        let typed = FileSinkConfig::parse(config)?;
        Ok(Self::new("path", Some(typed.path), typed.exactly_once, &typed.appending))
    }
}
