//! `levada connectors export`: writes connectors as files that `apply` reads.

use super::{ExportArgs, deployed, secrets::Secrets};
use crate::cli::{
    CliError,
    output::{Format, Output, say, yaml},
    remote::Rest,
};
use crate::connector_files::state_name;
use levada_connector_api::config::HIDDEN;
use levada_env::{Disk, RealDisk};
use levada_telemetry::plural::counted;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value as Json, json};
use std::path::Path;

/// The characters that are escaped in a file name.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

pub(super) async fn run(rest: &Rest, arguments: &ExportArgs, format: Format) -> Result<(), CliError> {
    let names = if arguments.names.is_empty() { deployed::names(rest).await? } else { arguments.names.clone() };
    let (mut entries, mut hidden) = (Vec::new(), 0);
    for name in &names {
        let deployed = deployed::existing(rest, name).await?;
        let mut config = deployed.config;
        if !arguments.show_secrets {
            config = Secrets::of(rest, &[&config]).await?.masked(&config);
        }
        hidden += config.values().filter(|value| value.as_deref() == Some(HIDDEN)).count();
        config.shift_remove("name");
        // A stable order keeps commits small.
        config.sort_by(|a, _, b, _| (a != "connector.class", a).cmp(&(b != "connector.class", b)));
        entries.push(json!({ "name": name, "state": state_name(deployed.state), "config": config }));
    }
    if hidden > 0 {
        let count = counted(hidden, "secret is", "secrets are");
        say(&format!("{count} written as {HIDDEN}; applying that keeps the stored value"));
    }
    let Some(directory) = &arguments.dir else {
        let text = entries.iter().map(yaml).collect::<Vec<_>>().join("---\n");
        return Output { data: entries.into(), names, text }.print(format);
    };
    write_files(directory, &names, &entries, format, arguments.show_secrets)?;
    say(&format!("exported {} to {}", counted(names.len(), "connector", "connectors"), directory.display()));
    Ok(())
}

fn write_files(
    directory: &Path,
    names: &[String],
    entries: &[Json],
    format: Format,
    is_private: bool,
) -> Result<(), CliError> {
    let disk = RealDisk::new();
    disk.create_dir_all(directory).map_err(|cause| CliError::unwritable(directory, &cause))?;
    for (name, entry) in names.iter().zip(entries) {
        let (extension, text) =
            if format == Format::Json { ("json", format!("{entry:#}\n")) } else { ("yaml", yaml(entry)) };
        let path = directory.join(format!("{}.{extension}", file_stem(name)));
        let bytes = text.as_bytes();
        let written =
            if is_private { disk.write_private_file(&path, bytes) } else { disk.write_file_atomic(&path, bytes) };
        written.map_err(|cause| CliError::unwritable(&path, &cause))?;
    }
    Ok(())
}

/// A file name without extension that is unique to `name`, stays in its directory, and is not skipped by the loader.
pub(in crate::cli) fn file_stem(name: &str) -> String {
    let stem = utf8_percent_encode(name, ESCAPED).to_string();
    if name.starts_with('.') || name.ends_with(".schema") { stem } else { stem.replace("%2E", ".") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_are_safe() {
        let stems = ["shop.orders-1", "../a", "a/b", "a.schema", "a%2E"].map(file_stem);
        assert_eq!(stems, ["shop.orders-1", "%2E%2E%2Fa", "a%2Fb", "a%2Eschema", "a%252E"]);
    }
}
