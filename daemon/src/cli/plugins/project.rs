//! The files of a new plugin project. Pure.
//!
//! The connectors are the repository's examples. A project gets its own copy of the Rust crate or the Python package,
//! because no registry has them.

use clap::ValueEnum;
use levada_connector_api::PLUGIN_MANIFEST;
use toml::{Table, Value};

/// The content of a file of the repository.
macro_rules! embedded {
    ($($path:literal),+) => {
        include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../", $($path),+))
    };
}

macro_rules! python_package {
    ($($name:literal),+) => {
        &[$((concat!("levada_connector/", $name), embedded!("connector-api/python/levada_connector/", $name))),+]
    };
}

const RUST_CRATE: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/connector_api.rs"));
const PYTHON_PACKAGE: &[(&str, &str)] = python_package!(
    "__init__.py",
    "_changes.py",
    "_channel.py",
    "_decode.py",
    "_encode.py",
    "_host.py",
    "_infer.py",
    "_scalars.py",
    "_tasks.py",
    "config.py",
    "errors.py",
    "plugin.py",
    "py.typed",
    "record.py",
    "schema.py"
);

/// The language of a project.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(in crate::cli) enum Language {
    Python,
    Rust,
}

/// What a project starts with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(in crate::cli) enum Template {
    /// A source that follows a text file
    Source,
    /// A sink that appends lines of JSON to a file
    Sink,
    /// A source that runs a Singer tap (Python only)
    Singer,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ProjectError {
    #[error("--type singer exists only with --language python")]
    NoTemplate,
    #[error("a manifest in this binary is invalid: {0}")]
    Manifest(#[from] toml::de::Error),
}

/// Relative paths with their contents.
type Files = Vec<(String, String)>;

/// `name` is a valid package name, and becomes the prefix of the class.
pub(super) fn files(name: &str, language: Language, template: Template) -> Result<Files, ProjectError> {
    match language {
        Language::Python => Ok(python(name, template)),
        Language::Rust => rust(name, template),
    }
}

fn renamed(example: &str, name: &str) -> String {
    example.replace("\"example.", &format!("\"{name}."))
}

fn python(name: &str, template: Template) -> Files {
    let manifest = (PLUGIN_MANIFEST, embedded!("examples/python-plugin/levada-plugin.toml"));
    let own: &[(&str, &str)] = match template {
        Template::Source => &[
            manifest,
            ("main.py", embedded!("examples/python-plugin/source.py")),
            ("test_plugin.py", embedded!("examples/python-plugin/test_source.py")),
        ],
        Template::Sink => &[
            manifest,
            ("main.py", embedded!("examples/python-plugin/sink.py")),
            ("test_plugin.py", embedded!("examples/python-plugin/test_sink.py")),
        ],
        Template::Singer => &[
            (PLUGIN_MANIFEST, embedded!("examples/singer/levada-plugin.toml")),
            ("main.py", embedded!("examples/singer/main.py")),
            ("singer_types.py", embedded!("examples/singer/singer_types.py")),
        ],
    };

    let mut files = vec![(".gitignore".to_owned(), ".venv/\n__pycache__/\n".to_owned())];
    files.extend(own.iter().map(|&(path, text)| (path.to_owned(), renamed(text, name))));
    files.extend(PYTHON_PACKAGE.iter().map(|&(path, text)| (path.to_owned(), text.to_owned())));
    files.push(("levada_connector/LICENSE".to_owned(), embedded!("LICENSE").to_owned()));
    files
}

fn rust(name: &str, template: Template) -> Result<Files, ProjectError> {
    let (module, example) = match template {
        Template::Source => ("source", embedded!("examples/rust-plugin/source.rs")),
        Template::Sink => ("sink", embedded!("examples/rust-plugin/sink.rs")),
        Template::Singer => return Err(ProjectError::NoTemplate),
    };
    let root = format!("mod {module};\n\nlevada_connector_api::export_connectors!({module}::Connector);\n");

    let mut files = vec![
        (".gitignore".to_owned(), "/target\n".to_owned()),
        ("Cargo.toml".to_owned(), include_str!("project.toml").replace("NAME", name)),
        ("src/lib.rs".to_owned(), root),
        (format!("src/{module}.rs"), renamed(example, name)),
        ("connector-api/LICENSE".to_owned(), embedded!("LICENSE").to_owned()),
        ("connector-api/Cargo.toml".to_owned(), standalone(embedded!("connector-api/Cargo.toml"))?),
        ("connector-api/derive/Cargo.toml".to_owned(), standalone(embedded!("connector-api/derive/Cargo.toml"))?),
    ];
    files.extend(RUST_CRATE.iter().map(|&(path, text)| (path.to_owned(), text.to_owned())));
    Ok(files)
}

/// A crate's manifest with the values that it inherits from Levada's workspace, and without its tests and examples.
fn standalone(manifest: &str) -> Result<String, toml::de::Error> {
    let root: Table = embedded!("Cargo.toml").replace("\"connector-api/derive\"", "\"derive\"").parse()?;
    let mut manifest: Table = manifest.parse()?;
    manifest.retain(|section, _| ["package", "lib", "features", "dependencies"].contains(&section));

    for (section, entries) in &mut manifest {
        for (name, value) in entries.as_table_mut().into_iter().flatten() {
            let shared = root.get("workspace").and_then(|workspace| workspace.get(section)?.get(name));
            if let Some(shared) = shared {
                inherit(value, shared);
            }
        }
    }
    Ok(manifest.to_string())
}

fn inherit(value: &mut Value, shared: &Value) {
    let Some(own) = value.as_table_mut() else { return };
    if own.remove("workspace").is_none() {
        return;
    }

    match shared {
        Value::Table(shared) => own.extend(shared.clone()),
        _ if own.is_empty() => *value = shared.clone(),
        version => drop(own.insert("version".to_owned(), version.clone())),
    }
}
