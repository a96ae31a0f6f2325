//! Runs the tests of the file connectors again, on connectors that are loaded from the plugin library.
//!
//! The modules are those of `connectors/file/tests/it`. Here their import `levada_connector_file` resolves to
//! [`library`], whose types have the same names and forward every call to the plugin.

extern crate self as levada_connector_file;

mod library;

pub use library::{FileSink, FileSource, FileStreamSink, FileStreamSource};

#[path = "../../../tests/it/acceptance.rs"]
mod acceptance;
#[path = "../../../tests/it/contents.rs"]
mod contents;
#[path = "../../../tests/it/errors.rs"]
mod errors;
#[path = "../../../tests/it/logs.rs"]
mod logs;
#[path = "../../../tests/it/model.rs"]
mod model;
#[path = "../../../tests/it/moved_output.rs"]
mod moved_output;
#[path = "../../../tests/it/rotation.rs"]
mod rotation;
#[path = "../../../tests/it/sink.rs"]
mod sink;
#[path = "../../../tests/it/source.rs"]
mod source;
#[path = "../../../tests/it/world.rs"]
mod world;

#[test]
fn no_module_of_the_suite_is_left_out() {
    let modules = |text: &str| -> Vec<String> {
        let names = text.lines().filter_map(|line| line.strip_prefix("mod ")?.strip_suffix(';'));
        // Excluded: `library` belongs to this suite, `readme` tests only text, `logrotate` is slow and covers no more
        // of the interface, and the directory tests use more of the crate than its connectors.
        let others = [
            "library",
            "readme",
            "logrotate",
            "spool",
            "spool_formats",
            "directory",
            "directory_types",
            "doubts",
            "import",
            "import_types",
            "locales",
            "versions",
            "known_target",
            "refills",
            "renames",
            "small_files",
        ];
        names.filter(|name| !others.contains(name)).map(str::to_owned).collect()
    };
    let (here, there) = (modules(include_str!("main.rs")), modules(include_str!("../../../tests/it/main.rs")));
    assert_eq!(here, there, "a new module of connectors/file/tests/it belongs into this list too");
}
