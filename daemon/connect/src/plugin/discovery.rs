//! Finds the libraries of `plugin.path`. Blocks, so not on the async runtime.
//!
//! Each file is first loaded in its own child process, so that a faulty plugin cannot harm the node (invariant 9). A
//! few children run at a time, each with limits on time, output and memory.

use super::{
    jars,
    report::{self, Report, ScannedClass},
};
use levada_env::{
    Disk,
    disk::FileKind,
    process::{self, Ended},
    thread,
};
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// The subcommand that the child runs.
pub(crate) const SCAN_COMMAND: &str = "plugin-scan";
/// The address space limit of a child: ample for a library, and well below a machine's memory.
const SCAN_MEMORY: u64 = 4 << 30;
/// The maximum number of concurrent children.
const SCANS_AT_ONCE: usize = 4;
/// Bytes that a child may print.
const MAX_OUTPUT_BYTES: u64 = 4 << 20;
/// The maximum number of files that are scanned.
const MAX_FILES: usize = 1000;

/// How files are scanned.
#[derive(Clone, Debug)]
pub struct Scanner {
    /// The `levada` program, which is started once for each file.
    pub program: PathBuf,
    /// Longest time for one file.
    pub timeout: Duration,
}

/// The scan result for one file of `plugin.path`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scanned {
    /// The file, or the directory when that could not be read.
    pub path: PathBuf,
    /// Its classes, or why it is not a connector library.
    pub report: Report,
}

impl Scanner {
    /// Scans the libraries in `directories` and in their direct subdirectories, in that order and by name.
    pub fn scan(&self, disk: &dyn Disk, directories: &[PathBuf]) -> Vec<Scanned> {
        let scanner = self.clone();
        in_parallel(libraries(disk, directories), move |file| match file {
            Ok(path) => Scanned { report: scanner.scan_file(&path), path },
            Err((path, reason)) => Scanned { path, report: Err(reason) },
        })
    }

    fn scan_file(&self, file: &Path) -> Report {
        let millis = self.timeout.as_millis();
        let arguments = [SCAN_COMMAND.as_ref(), "--timeout-ms".as_ref(), millis.to_string().as_ref(), file.as_os_str()]
            .map(std::ffi::OsStr::to_owned);
        let outcome = process::run_bounded(&self.program, arguments, self.timeout, MAX_OUTPUT_BYTES)
            .map_err(|cause| format!("the process that scans it could not be started: {cause}"))?;
        match (outcome.ended, report::read(&outcome.output)) {
            // A library that crashes at process exit is rejected too.
            (Ended::Exited(0), Some(report)) => report,
            (Ended::Exited(code), _) => Err(format!("it ended the process that loaded it (exit code {code})")),
            (Ended::Signalled(signal), _) => {
                Err(format!("it crashed the process that loaded it (signal {signal}{})", signal_name(signal)))
            }
            (Ended::TimedOut, _) => Err(format!("loading it did not end within plugin.scan.timeout.ms={millis}")),
            (Ended::Flooded, _) => Err(format!("it printed more than {MAX_OUTPUT_BYTES} bytes while it was loaded")),
        }
    }
}

/// Scans a few items at a time, and returns the results in the order of the items.
pub(super) fn in_parallel<T: Send + 'static, R: Send + 'static>(
    items: Vec<T>,
    scan: impl Fn(T) -> R + Clone + Send + 'static,
) -> Vec<R> {
    let threads = SCANS_AT_ONCE.min(items.len());
    let (queue, found) = (Arc::new(Mutex::new(items.into_iter().enumerate())), Arc::new(Mutex::new(BTreeMap::new())));
    let work = {
        let found = Arc::clone(&found);
        move || {
            let next = || queue.lock().next();
            while let Some((index, item)) = next() {
                let result = scan(item);
                found.lock().insert(index, result);
            }
        }
    };
    let helpers: Vec<_> = (1..threads).filter_map(|_| thread::spawn("plugin-scan", work.clone()).ok()).collect();
    work();
    for helper in helpers {
        // A helper thread holds no lock while it runs code that could panic.
        let _ = helper.join();
    }
    std::mem::take(&mut *found.lock()).into_values().collect()
}

fn signal_name(signal: i32) -> &'static str {
    match signal {
        4 => ", SIGILL",
        6 => ", SIGABRT",
        7 => ", SIGBUS",
        8 => ", SIGFPE",
        9 => ", SIGKILL",
        11 => ", SIGSEGV",
        _ => "",
    }
}

/// Files that may be libraries, and directories that can't be read with the cause.
fn libraries(disk: &dyn Disk, directories: &[PathBuf]) -> Vec<Result<PathBuf, (PathBuf, String)>> {
    let mut files = Vec::new();
    for directory in directories {
        let subdirectories = add_directory(disk, directory, &mut files);
        for subdirectory in subdirectories {
            add_directory(disk, &subdirectory, &mut files);
        }
    }
    if files.len() > MAX_FILES {
        files.truncate(MAX_FILES);
        let reason = format!("plugin.path holds more than {MAX_FILES} libraries; the rest were not scanned");
        files.extend(directories.last().map(|last| Err((last.clone(), reason))));
    }
    files
}

/// Adds the files of a directory, and returns its subdirectories.
fn add_directory(
    disk: &dyn Disk,
    directory: &Path,
    files: &mut Vec<Result<PathBuf, (PathBuf, String)>>,
) -> Vec<PathBuf> {
    let entries = match disk.read_dir(directory) {
        Ok(_) if jars::is_program(disk, directory) => return Vec::new(),
        Ok(entries) => entries,
        Err(_) if jars::is_archive(directory) => return Vec::new(),
        Err(cause) => {
            files.push(Err((directory.to_owned(), format!("the directory can't be read: {cause}"))));
            return Vec::new();
        }
    };
    let mut subdirectories = Vec::new();
    for entry in entries.into_iter().filter(|entry| !entry.name.starts_with(jars::INSTALLING_PREFIX)) {
        let path = directory.join(&entry.name);
        if entry.kind == FileKind::Dir {
            subdirectories.push(path);
        } else if is_library(&path) {
            files.push(Ok(path));
        }
    }
    subdirectories
}

/// Whether `path` is named like a native library. On macOS, both `.dylib` and `.so` are in use.
pub fn is_library(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "so" || extension == std::env::consts::DLL_EXTENSION)
}

/// The child's side of a scan: limits its own resources and returns the report to print.
pub fn scan_in_this_process(file: &Path, timeout: Duration) -> String {
    // The parent kills the child at `timeout`. This limit applies if the parent has died. The scan proceeds even if the
    // limit cannot be set.
    if let Err(cause) = process::bound_own_process(SCAN_MEMORY, timeout.saturating_mul(2)) {
        tracing::debug!(%cause, "the scan runs without resource limits");
    }
    report::write(file)
}

/// Formats class names for a message, as `A, B`.
pub(super) fn names(classes: &[ScannedClass]) -> String {
    if classes.is_empty() {
        return "transforms".to_owned();
    }
    classes.iter().map(|class| class.class.as_str()).collect::<Vec<_>>().join(", ")
}
