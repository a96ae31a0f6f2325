//! Starts children, and compiles their libraries.

use levada_connector_api::{ConnectorInfo, config::Rule};
use levada_plugin_host::{Host, HostSpec, Limits, Load, Program};
use std::{
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
    time::{Duration, Instant},
};

pub(crate) fn spec(load: Load) -> HostSpec {
    let test = std::env::current_exe().unwrap();
    let program = test.ancestors().nth(2).unwrap().join("examples/test_host");
    assert!(program.exists(), "run `cargo build -p levada-plugin-host --examples`");
    HostSpec { name: "test".to_owned(), program: Program::new(program, [""; 0]), load, limits: Limits::default() }
}

pub(crate) fn builtin() -> Arc<Host> {
    Host::spawn(&spec(Load::Builtin)).unwrap()
}

/// A class as the child describes it, with a rule that validates in the child.
pub(crate) fn info(host: &Arc<Host>, class: &str) -> ConnectorInfo {
    let classes = host.describe().unwrap().classes;
    let found = classes.iter().find(|found| found.class == class || found.aliases.iter().any(|alias| alias == class));
    let mut info = found.unwrap().connector_info().unwrap().unwrap();
    let (host, class) = (Arc::downgrade(host), info.class.clone());
    info.config_def.rules.push(
        Rule::diagnosing(move |config| host.upgrade().unwrap().validate(&class, config).unwrap().errors)
            .unconditional(),
    );
    info
}

/// Compiles a C file, given relative to this crate, into `directory`.
pub(crate) fn compile(source: &str, directory: &Path, options: &[&str]) -> PathBuf {
    let (root, library) = (Path::new(env!("CARGO_MANIFEST_DIR")), directory.join("libplugin.so"));
    let mut command = Command::new("cc");
    command
        .args(["-std=c11", "-Wall", "-Wextra", "-Werror", "-shared", "-fPIC", "-I"])
        .arg(root.join("../../connector-api"));
    let output = command.arg("-o").arg(&library).arg(root.join(source)).args(options).output().expect("a C compiler");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    library
}

#[track_caller]
pub(crate) fn eventually(mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < Duration::from_secs(60), "the condition never held");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Whether a process exists, even as a zombie.
pub(crate) fn exists(pid: u32) -> bool {
    Path::new(&format!("/proc/{pid}")).exists()
}

pub(crate) fn signal(pid: u32, name: &str) {
    assert!(Command::new("sh").args(["-c", &format!("kill -{name} {pid}")]).status().unwrap().success());
}
