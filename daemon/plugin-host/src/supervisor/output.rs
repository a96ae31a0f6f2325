//! What a child logs and prints: forwarded to the node's log, with the last printed lines kept for its status.

use levada_env::{Instant, child::Stream};
use levada_telemetry::secrets;
use std::{collections::VecDeque, fmt::Write, time::Duration};
use tracing::level_filters::LevelFilter;

/// The logger of everything that children log or print.
const LOGGER: &str = "plugin";
/// The rest of a longer line is dropped.
const MAX_LINE_BYTES: usize = 2000;
/// This much more of a line is read, to recognize a secret that spans the truncation point.
const MASKING_MARGIN_BYTES: usize = 16 << 10;
const MAX_LOG_MESSAGE_BYTES: usize = 64 << 10;
/// Printed lines beyond this are counted instead of logged.
const MAX_LINES_PER_SECOND: usize = 1000;
/// How many lines of each stream a status shows.
const LAST_LINES: usize = 10;

/// The most verbose level that any logger of the node has.
pub(crate) fn log_level() -> &'static str {
    let names = [
        (LevelFilter::TRACE, "trace"),
        (LevelFilter::DEBUG, "debug"),
        (LevelFilter::INFO, "info"),
        (LevelFilter::WARN, "warn"),
        (LevelFilter::ERROR, "error"),
    ];
    names.into_iter().find(|(level, _)| *level == LevelFilter::current()).map_or("off", |(_, name)| name)
}

/// Logs a `log` notification.
pub(super) fn log(connector: &str, task: Option<usize>, level: &str, logger: &str, message: &str) {
    let message = masked_prefix(message, MAX_LOG_MESSAGE_BYTES);
    let logger = &logger[..logger.floor_char_boundary(MAX_LINE_BYTES)];
    match level {
        "error" => tracing::error!(target: LOGGER, connector, task, logger, "{message}"),
        "warn" => tracing::warn!(target: LOGGER, connector, task, logger, "{message}"),
        "debug" => tracing::debug!(target: LOGGER, connector, task, logger, "{message}"),
        "trace" => tracing::trace!(target: LOGGER, connector, task, logger, "{message}"),
        _ => tracing::info!(target: LOGGER, connector, task, logger, "{message}"),
    }
}

/// Masks secrets before truncating, because a truncated secret would not be recognized (invariant 12).
fn masked_prefix(text: &str, max_bytes: usize) -> String {
    let mut masked = secrets::masked_plugin_output(&text[..text.floor_char_boundary(max_bytes + MASKING_MARGIN_BYTES)]);
    masked.truncate(masked.floor_char_boundary(max_bytes));
    masked
}

/// Both output streams of a child.
pub(super) struct Output {
    connector: String,
    stdout: Lines,
    stderr: Lines,
    second_started: Instant,
    lines_this_second: usize,
}

impl Output {
    pub(super) fn new(connector: &str) -> Self {
        let (stdout, stderr) = (Lines::default(), Lines::default());
        Self { connector: connector.to_owned(), stdout, stderr, second_started: Instant::now(), lines_this_second: 0 }
    }

    pub(super) fn push(&mut self, stream: Stream, bytes: &[u8]) {
        let (lines, name) = match stream {
            Stream::Stdout => (&mut self.stdout, "stdout"),
            Stream::Stderr => (&mut self.stderr, "stderr"),
        };
        lines.push(bytes, |line| {
            self.lines_this_second += 1;
            if self.lines_this_second <= MAX_LINES_PER_SECOND {
                tracing::info!(target: LOGGER, connector = self.connector, stream = name, "{line}");
            }
        });
    }

    /// Resets the rate limit for printed lines once a second.
    pub(super) fn tick(&mut self, now: Instant) {
        if now.duration_since(self.second_started) >= Duration::from_secs(1) {
            self.second_started = now;
            self.report_dropped_lines();
        }
    }

    fn report_dropped_lines(&mut self) {
        let lines = std::mem::take(&mut self.lines_this_second).saturating_sub(MAX_LINES_PER_SECOND);
        if lines > 0 {
            tracing::warn!(connector = self.connector, lines, "the plugin prints too much; lines were not logged");
        }
    }

    /// Returns the last printed lines for a status message. They are indented, so that none looks like an exception in
    /// the trace.
    pub(super) fn finish(mut self) -> String {
        self.push(Stream::Stdout, b"\n");
        self.push(Stream::Stderr, b"\n");
        self.report_dropped_lines();
        let mut text = String::new();
        for (name, lines) in [("stderr", &self.stderr.last), ("stdout", &self.stdout.last)] {
            for (index, line) in lines.iter().enumerate() {
                // Writing to a String cannot fail.
                let _ = if index == 0 {
                    write!(text, "\nLast lines of {name}:\n\t{line}")
                } else {
                    write!(text, "\n\t{line}")
                };
            }
        }
        text
    }
}

/// Splits one stream into lines.
#[derive(Default)]
struct Lines {
    partial: Vec<u8>,
    last: VecDeque<String>,
}

impl Lines {
    fn push(&mut self, bytes: &[u8], mut complete: impl FnMut(&str)) {
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            let capacity = MAX_LINE_BYTES + MASKING_MARGIN_BYTES - self.partial.len();
            self.partial.extend_from_slice(&piece[..piece.len().min(capacity)]);
            if !piece.ends_with(b"\n") {
                continue;
            }
            let line = masked_prefix(String::from_utf8_lossy(&self.partial).trim_end(), MAX_LINE_BYTES);
            self.partial.clear();
            if !line.is_empty() {
                complete(&line);
                if self.last.len() == LAST_LINES {
                    self.last.pop_front();
                }
                self.last.push_back(line);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_across_the_cut_of_a_line_is_masked() {
        secrets::add("swordfish-across-the-cut", true);
        let (mut output, start) = (Output::new("c"), "x".repeat(MAX_LINE_BYTES - 12));
        output.push(Stream::Stderr, format!("{start}swordfish-across-the-cut").as_bytes());
        assert_eq!(output.finish(), format!("\nLast lines of stderr:\n\t{start}[hidden]"));
    }

    #[test]
    fn the_last_lines_are_bounded_and_include_an_unfinished_one() {
        let mut output = Output::new("c");
        for number in 0..100 {
            output.push(Stream::Stderr, format!("line {number}\r\n\n").as_bytes());
        }
        output.push(Stream::Stdout, &vec![b'x'; 5000]);
        output.push(Stream::Stdout, &vec![b'y'; 5000]);
        output.push(Stream::Stderr, b"half \xff");
        let stderr: Vec<_> = (91..100).map(|number| format!("line {number}")).collect();
        let (stderr, stdout) = (stderr.join("\n\t"), "x".repeat(MAX_LINE_BYTES));
        assert_eq!(
            output.finish(),
            format!("\nLast lines of stderr:\n\t{stderr}\n\thalf \u{fffd}\nLast lines of stdout:\n\t{stdout}")
        );
    }
}
