//! Only `levada-env` may call the operating system, so that tests can simulate it.

use super::source::SourceFile;

/// The crate, the items of it that only `env` may use, and their replacements.
const OS_NAMES: [(&str, &[&str], &str); 2] = [
    (
        "std",
        &["fs", "Instant", "SystemTime", "TcpListener", "TcpStream", "UdpSocket", "UnixStream", "spawn", "Builder"],
        "env's Disk, clock, net and threads",
    ),
    ("tokio", &["fs", "net", "time", "signal"], "env's Disk, net, time and signal"),
];

/// One finding for each statement of `file` that bypasses `levada-env`.
pub(super) fn check(file: &SourceFile) -> Vec<String> {
    if file.is_test() {
        return Vec::new();
    }
    let path = file.path.to_string_lossy().replace('\\', "/");
    let mut findings = Vec::new();
    for (number, statement) in statements(file) {
        let place = format!("{path}:{number}");
        if os_rule_applies(&path) {
            findings.extend(os_violation(&statement).map(|text| format!("{place}: {text}")));
        }
    }
    findings
}

/// Code lines, with a `use` that spans several lines folded into one.
fn statements(file: &SourceFile) -> Vec<(usize, String)> {
    let mut statements: Vec<(usize, String)> = Vec::new();
    let mut open = false;
    for (number, line) in file.code_lines() {
        match statements.last_mut() {
            Some((_, last)) if open => last.push_str(line),
            _ => {
                open = line.starts_with("use ") || line.starts_with("pub use ");
                statements.push((number, line.to_owned()));
            }
        }
        open = open && !line.contains(';');
    }
    statements
}

/// The name in `statement` that only `env` may use, as `std::fs::read` or inside `use std::{fs, io}`.
fn os_violation(statement: &str) -> Option<String> {
    let imports = statement.trim_start_matches("pub ").starts_with("use ");
    OS_NAMES.iter().find_map(|(root, names, instead)| {
        let path = statement.match_indices(&format!("{root}::")).find_map(|(at, _)| {
            let before = statement.get(..at)?.chars().next_back();
            let own = !before.is_some_and(|c| c.is_alphanumeric() || c == '_' || c == ':');
            own.then(|| statement.get(at..)).flatten()
        })?;
        let end =
            if imports { path.len() } else { path.find(['(', ' ', ',', ';', '<', '>', '?']).unwrap_or(path.len()) };
        let mut words = path.get(..end)?.split(|c: char| !(c.is_alphanumeric() || c == '_'));
        let used = words.find(|word| names.contains(word))?;
        Some(format!("names {root}::..{used}, use {instead}"))
    })
}

/// Whether this file must go through `env`. Connectors and their libraries access the user's files directly, and xtask
/// is a development tool.
fn os_rule_applies(path: &str) -> bool {
    let free = [
        "lib/env/",
        "xtask/",
        "connectors/",
        "lib/formats/",
        "bench/",
        "connector-api/",
        "daemon/build.rs",
        "examples/",
        "tests/",
        "fuzz/",
        "lib/http/",
        "lib/iceberg/",
        "lib/object-store/src/directory.rs",
        "lib/clouds/",
        "lib/s3/",
        "lib/store/",
    ];
    !free.iter().any(|prefix| path.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::PathBuf;

    fn findings(path: &str, text: &str) -> Vec<String> {
        check(&SourceFile { path: PathBuf::from(path), text: text.into(), generated: false })
    }

    #[test]
    fn only_env_names_the_operating_system() {
        assert_eq!(findings("client/src/tcp.rs", "let t = std::time::Instant::now();").len(), 1);
        assert_eq!(findings("client/src/tcp.rs", "use std::{\n    io,\n    time::{Duration, Instant},\n};").len(), 1);
        assert_eq!(findings("client/src/tcp.rs", "use tokio::{net::TcpStream, sync::mpsc};").len(), 1);
        assert!(
            findings("client/src/tcp.rs", "use std::time::Duration;\nlet t = levada_env::Instant::now();").is_empty()
        );
        assert!(findings("client/src/tcp.rs", "let x: std::fmt::Result = fs(y);").is_empty());
        assert!(findings("client/src/tcp.rs", "// std::fs\n#[cfg(test)]\nstd::fs::read()").is_empty());
        assert!(findings("lib/env/src/clock.rs", "std::time::Instant::now()").is_empty());
    }
}
