//! `levada support-bundle`: one zip file that describes a node, without secrets (invariant 12).
//!
//! Configurations are masked by key. The secret values are then also removed from every other text, since an error may repeat one.

use super::{
    CliError,
    connectors::{Secrets, deployed, file_stem},
    output::{Output, say},
    remote::{Access, Rest, RestFailure, block_on},
};
use clap::Args;
use jiff::Timestamp;
use levada_connect::{secret_keys::is_suspect, validate::RawConfig};
use levada_connector_api::{
    Config, ConfigDef,
    config::{Importance, Key, Type},
};
use levada_env::{
    Disk, Env, RealDisk,
    time::{self, Duration},
};
use levada_telemetry::{plural::counted, secrets};
use serde_json::{Value as Json, json};
use std::{
    fmt::Write as _,
    io::{Cursor, Write},
    path::PathBuf,
};
use zip::{ZipWriter, result::ZipResult, write::SimpleFileOptions};

/// The files about the node, and their routes.
const NODE_PARTS: [(&str, &[&str]); 8] = [
    ("health.json", &["health"]),
    ("connectors.json", &["v1", "connectors"]),
    ("plugins.json", &["v1", "plugins"]),
    ("loggers.json", &["admin", "loggers"]),
    ("cluster.json", &["v1", "cluster"]),
    ("cluster-status.json", &["v1", "cluster", "status"]),
    ("topics.json", &["v1", "topics"]),
    ("groups.json", &["v1", "groups"]),
];
/// The routes under `/v1/connectors/NAME`. Offsets and dead letter records are left out, because they contain data.
const CONNECTOR_PARTS: [&str; 4] = ["health", "progress", "events", "logs"];
/// Debezium's `column.mask.hash` keys end with their salt. Anyone who knows the salt can test guesses against a masked
/// column.
const BEFORE_SALT: &str = ".with.salt.";

/// `levada support-bundle`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  levada support-bundle
  levada support-bundle --context prod --file prod.zip

Settings, logs and metrics are those of the node at --url. With REST users, settings and logs need the role admin.
The bundle has no records, but it names hosts, topics and tables, and an error message may quote a value. Review it before you share it.")]
pub(super) struct SupportBundleArgs {
    /// File to write [default: levada-support-TIME.zip]
    #[arg(long, short, value_name = "FILE")]
    pub file: Option<PathBuf>,

    /// Maximum time to wait for each part
    #[arg(long, value_name = "DURATION", default_value = "15s", value_parser = super::duration::timeout_ms)]
    pub timeout: u64,

    #[command(flatten)]
    pub access: Access,
}

/// Runs `levada support-bundle`.
pub(super) fn run(arguments: &SupportBundleArgs) -> Result<(), CliError> {
    let target = arguments.access.target()?;
    let rest = Rest::new(&target)?;
    let own = [("url", &target.url), ("password", &target.password), ("token", &target.token)];
    let own: Config = own.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value.clone()?))).collect();
    secrets::add_config(&ConfigDef::default(), &own);

    let now = Timestamp::from_millisecond(Env::real().clock.wall_ms()).unwrap_or_default();
    let mut bundle =
        Bundle { timeout: Duration::from_millis(arguments.timeout), files: Vec::new(), missing: Vec::new() };
    block_on(bundle.collect(&rest, now))?;
    let default = || PathBuf::from(format!("levada-support-{}.zip", now.strftime("%Y%m%dT%H%M%SZ")));
    let path = arguments.file.clone().unwrap_or_else(default);
    let missing: Vec<String> = bundle.missing.iter().map(|line| secrets::masked(line).into_owned()).collect();
    let archive = archive(bundle.files, &missing).map_err(|cause| CliError::unwritable(&path, &cause))?;
    let absolute = std::path::absolute(&path).unwrap_or_else(|_| path.clone());
    RealDisk::new().write_private_file(&absolute, &archive).map_err(|cause| CliError::unwritable(&path, &cause))?;
    if let Some(first) = missing.first() {
        say(&format!(
            "{} missing (see missing.txt), for example {first}",
            counted(missing.len(), "part is", "parts are")
        ));
    }
    let file = path.display().to_string();
    Output { data: json!({ "file": file, "missing": missing }), text: format!("{file}\n"), names: vec![file] }
        .print(arguments.access.output)
}

struct Bundle {
    timeout: Duration,
    /// Names and contents. A JSON string is written as plain text.
    files: Vec<(String, Json)>,
    /// The parts that could not be collected, with the reasons.
    missing: Vec<String>,
}

impl Bundle {
    async fn collect(&mut self, rest: &Rest, now: Timestamp) -> Result<(), CliError> {
        // If the node is unreachable or rejects the credentials, there is nothing to collect. Any other failure is
        // recorded in the bundle.
        let node = match time::timeout(self.timeout, Box::pin(rest.get(&[]))).await {
            Ok(Err(RestFailure::Rejected { status, message })) if status.is_server_error() => json!(message),
            Ok(response) => response?,
            Err(_) => json!("timed out (--timeout); the node may be waiting for its cluster"),
        };
        let version = json!({ "collected_at": now.to_string(), "cli": env!("CARGO_PKG_VERSION"), "node": node });
        self.files.push(("version.json".to_owned(), version));
        for (name, path) in NODE_PARTS {
            let content = self.part(name, rest.get(path)).await;
            self.files.extend(content.map(|content| (name.to_owned(), content)));
        }
        let metrics = self.part("metrics.txt", rest.text(&["metrics"])).await;
        self.files.extend(metrics.map(|text| ("metrics.txt".to_owned(), text.into())));
        if let Some(found) = self.part("settings.json and node.log", rest.get(&["v1", "diagnostics"])).await {
            self.files.push(("settings.json".to_owned(), found["settings"].clone()));
            self.files.push(("node.log".to_owned(), log_text(&found["log"]).into()));
        }
        for name in self.part("connectors/", deployed::names(rest)).await.unwrap_or_default() {
            self.collect_connector(rest, &name).await;
        }
        Ok(())
    }

    async fn collect_connector(&mut self, rest: &Rest, name: &str) {
        let file = format!("connectors/{}.json", file_stem(name));
        let config = self.part(&file, masked_config(rest, name)).await;
        let status = self.part(&format!("{file}: status"), rest.get(&["connectors", name, "status"])).await;
        let mut content = json!({ "name": name, "config": config, "status": status });
        for part in CONNECTOR_PARTS {
            content[part] =
                self.part(&format!("{file}: {part}"), rest.get(&["v1", "connectors", name, part])).await.into();
        }
        self.files.push((file, content));
    }

    /// The result of `request`, or a line in `missing`.
    async fn part<T, E: Into<CliError>>(
        &mut self,
        name: &str,
        request: impl Future<Output = Result<T, E>>,
    ) -> Option<T> {
        let reason = match time::timeout(self.timeout, Box::pin(request)).await {
            Ok(Ok(content)) => return Some(content),
            Ok(Err(error)) => error.into().message,
            Err(_) => "timed out (--timeout)".to_owned(),
        };
        self.missing.push(format!("{name}: {reason}"));
        None
    }
}

/// A connector's configuration without secrets. Registers them for [`scrub`].
async fn masked_config(rest: &Rest, name: &str) -> Result<Json, CliError> {
    let Some(deployed) = deployed::fetch(rest, name).await? else { return Ok(Json::Null) };
    let mut known = Secrets::of(rest, &[&deployed.config]).await?;
    // A bundle leaves the machine, so it also hides the declared keys that look like credentials, such as an access key's id.
    known.declared.extend(deployed.config.keys().filter(|key| is_suspect(key)).cloned());
    let keys = known.declared.iter().map(|key| Key::new(key, Type::Password, Importance::Low, "")).collect();
    let config = deployed.config.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect();
    secrets::add_config(&ConfigDef { keys, ..ConfigDef::default() }, &config);
    Ok(without_salts(known.masked(&deployed.config)))
}

/// Hides the salts in keys, and registers them for [`scrub`]. They are numbered, so that the keys stay distinct.
fn without_salts(config: RawConfig) -> Json {
    let mut shown = serde_json::Map::new();
    let mut salts = 0_usize;
    for (mut key, value) in config {
        if let Some((start, salt)) = key.split_once(BEFORE_SALT) {
            secrets::add(salt, true);
            salts += 1;
            key = format!("{start}{BEFORE_SALT}[hidden {salts}]");
        }
        shown.insert(key, json!(value));
    }
    Json::Object(shown)
}

fn log_text(lines: &Json) -> String {
    let mut text = String::new();
    for line in lines.as_array().into_iter().flatten() {
        let time = Timestamp::from_millisecond(line["timestamp"].as_i64().unwrap_or_default()).unwrap_or_default();
        let field = |name: &str| line[name].as_str().unwrap_or_default();
        // Writing to a String cannot fail.
        let _ = write!(text, "{time:.3} {:5} {}: {}", field("level"), field("target"), field("text"));
        for name in ["connector", "task"].into_iter().filter(|name| !line[*name].is_null()) {
            let _ = write!(text, " {name}={}", line[name]);
        }
        text.push('\n');
    }
    text
}

/// Hides the registered secrets in every string.
fn scrub(value: &mut Json) {
    match value {
        Json::String(text) => *text = secrets::masked(text).into_owned(),
        Json::Array(items) => items.iter_mut().for_each(scrub),
        Json::Object(members) => members.values_mut().for_each(scrub),
        _ => {}
    }
}

fn archive(files: Vec<(String, Json)>, missing: &[String]) -> ZipResult<Vec<u8>> {
    let missing = (!missing.is_empty()).then(|| ("missing.txt".to_owned(), Json::from(missing.join("\n") + "\n")));
    let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, mut content) in files.into_iter().chain(missing) {
        scrub(&mut content);
        zip.start_file(name, SimpleFileOptions::default())?;
        let text = match content {
            Json::String(text) => text,
            other => format!("{other:#}\n"),
        };
        zip.write_all(text.as_bytes())?;
    }
    Ok(zip.finish()?.into_inner())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    #[test]
    fn the_salt_in_a_key_is_removed() {
        let config = [("column.mask.hash.SHA-256.with.salt.planted-salt".to_owned(), Some("a.b.c".to_owned()))];
        let shown = without_salts(config.into_iter().collect());
        assert_eq!(shown, json!({ "column.mask.hash.SHA-256.with.salt.[hidden 1]": "a.b.c" }));
        assert_eq!(secrets::masked("unknown key planted-salt"), "unknown key [hidden]");
    }

    #[test]
    fn a_secret_that_a_message_repeats_is_removed() {
        let config = [("password".to_owned(), "planted-\"secret-1".to_owned())].into();
        secrets::add_config(&ConfigDef::default(), &config);
        let files = vec![("a.json".to_owned(), json!({ "events": [{ "text": "wrong planted-\"secret-1!" }] }))];
        let mut zip = zip::ZipArchive::new(Cursor::new(archive(files, &[]).unwrap())).unwrap();
        let mut text = String::new();
        zip.by_name("a.json").unwrap().read_to_string(&mut text).unwrap();
        assert_eq!(serde_json::from_str::<Json>(&text).unwrap()["events"][0]["text"], "wrong [hidden]!");
    }
}
