//! Config providers (KIP-297): `${provider:path:key}` in a connector's configuration refers to an external value,
//! usually a secret.
//!
//! Configurations are stored, displayed and compared with their placeholders intact. The worker and validation resolve
//! them only to pass them to a connector, converter, transform or client. Resolved values are masked in all output
//! (invariant 12, see [`secrets`](levada_telemetry::secrets)).

mod in_use;
mod missing;
pub(crate) mod partial;
mod placeholder;
mod properties;
mod providers;

pub use in_use::ValuesInUse;
pub(crate) use missing::missing_providers;
pub(crate) use providers::ProviderError;
pub use providers::{LookupError, Providers, Reader, SystemReader};

use levada_connector_api::Config;
use levada_telemetry::secrets;
use placeholder::{Piece, pieces};

/// A configuration with its placeholders resolved.
#[derive(Clone, Debug, Default)]
pub struct Resolved {
    /// The resolved entries, in their original order.
    pub config: Config,
    /// The resolved values with the placeholders they came from.
    values: Vec<Revealed>,
}

/// The value that a placeholder resolved to.
#[derive(Clone, PartialEq, Eq)]
struct Revealed {
    placeholder: String,
    value: String,
}

impl std::fmt::Debug for Revealed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.placeholder)
    }
}

impl Providers {
    /// Resolves a configuration. Reads files, so it may block. The error names the placeholder.
    pub fn resolve(&self, config: &Config) -> Result<Resolved, ProviderError> {
        let mut resolved = Resolved::default();
        for (key, text) in config {
            self.resolve_into(key, text, &mut resolved)?;
        }
        Ok(resolved)
    }

    /// Resolves one key's value and adds it to `resolved`.
    pub(crate) fn resolve_into(&self, key: &str, text: &str, resolved: &mut Resolved) -> Result<(), ProviderError> {
        let value = self.resolve_text(key, text, &mut resolved.values)?;
        resolved.config.insert(key.to_owned(), value);
        Ok(())
    }

    /// Whether `text` contains a placeholder of a configured provider.
    pub(crate) fn has_placeholder(&self, text: &str) -> bool {
        let known = |piece| matches!(piece, Piece::Placeholder { provider, .. } if self.knows(provider));
        text.contains("${") && pieces(text).into_iter().any(known)
    }

    /// The entries of `config` that contain such a placeholder.
    pub(crate) fn entries_with_placeholders(&self, config: &Config) -> Config {
        let entries = config.iter().filter(|(_, text)| self.has_placeholder(text));
        entries.map(|(key, text)| (key.clone(), text.clone())).collect()
    }

    fn resolve_text(&self, key: &str, text: &str, values: &mut Vec<Revealed>) -> Result<String, ProviderError> {
        if self.is_empty() || !text.contains("${") {
            return Ok(text.to_owned());
        }
        let mut out = String::with_capacity(text.len());
        for piece in pieces(text) {
            match piece {
                Piece::Text(text) => out.push_str(text),
                Piece::Placeholder { whole, provider, path, key: name } => match self.get(key, provider, path, name)? {
                    // As in Kafka Connect, a placeholder that names an unknown provider is left as it is.
                    None => out.push_str(whole),
                    Some(value) => {
                        secrets::add(&value, whole != text || !is_open(key));
                        let revealed = Revealed { placeholder: whole.to_owned(), value };
                        out.push_str(&revealed.value);
                        if !values.contains(&revealed) {
                            values.push(revealed);
                        }
                    }
                },
            }
        }
        Ok(out)
    }
}

/// Whether the key's whole value is a non-secret name, which may be a common word.
fn is_open(key: &str) -> bool {
    let open =
        ["user", "username", "hostname", "host", "port", "dbname", "database", "prefix", "topics", "region", "bucket"];
    open.contains(&key.rsplit('.').next().unwrap_or(key))
}

impl Resolved {
    /// A configuration without placeholders.
    pub fn plain(config: Config) -> Self {
        Self { config, values: Vec::new() }
    }

    /// Whether the configuration had no placeholders.
    pub(crate) fn is_plain(&self) -> bool {
        self.values.is_empty()
    }

    /// Replaces the resolved values in `text` with their placeholders.
    pub(crate) fn masked(&self, text: &str) -> String {
        secrets::with_placeholders(text, self.values.iter().map(|known| (&*known.value, &*known.placeholder)))
    }

    /// Restores the placeholders in a task configuration that a connector built from resolved values, because task
    /// configurations are also stored and displayed. `original` is the connector's own configuration.
    pub(crate) fn unresolve(&self, original: &Config, task: Config) -> Config {
        if self.is_plain() {
            return task;
        }
        let back = |(key, value): (String, String)| {
            let same = self.config.get(&key) == Some(&value);
            let value = match original.get(&key).filter(|_| same) {
                Some(original) => original.clone(),
                None => self.masked(&value),
            };
            (key, value)
        };
        task.into_iter().map(back).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    struct Fake;

    impl Reader for Fake {
        fn variable(&self, name: &str) -> Option<String> {
            let all = BTreeMap::from([("PASSWORD", "s3cret-pass"), ("PORT", "5"), ("OTHER", "s3cret-pass-2")]);
            all.get(name).map(|value| (*value).to_owned())
        }

        fn file(&self, path: &std::path::Path) -> std::io::Result<String> {
            match path.to_str() {
                Some("/run/db.properties") => Ok("user = app\npass\\ word: x\\u0041\n# no\n".to_owned()),
                Some("/run/secrets/token") => Ok("line 1\nline 2\n".to_owned()),
                _ => Err(std::io::Error::from(std::io::ErrorKind::NotFound)),
            }
        }
    }

    fn config(pairs: &[(&str, &str)]) -> Config {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    fn providers(extra: &[(&str, &str)]) -> Providers {
        let mut keys = vec![
            ("config.providers", "env, file,directory"),
            ("config.providers.env.class", "org.apache.kafka.common.config.provider.EnvVarConfigProvider"),
            ("config.providers.file.class", "FileConfigProvider"),
            ("config.providers.directory.class", "org.apache.kafka.common.config.provider.DirectoryConfigProvider"),
        ];
        keys.extend(extra);
        Providers::from_worker(&config(&keys), std::sync::Arc::new(Fake)).unwrap()
    }

    fn resolved(value: &str) -> Result<String, ProviderError> {
        providers(&[]).resolve(&config(&[("k", value)])).map(|resolved| resolved.config["k"].clone())
    }

    #[test]
    fn placeholders_are_resolved_and_everything_else_is_left_alone() {
        for (text, expected) in [
            ("${env:PASSWORD}", "s3cret-pass"),
            ("jdbc:x?p=${env:PASSWORD}&port=${env:PORT}", "jdbc:x?p=s3cret-pass&port=5"),
            ("${file:/run/db.properties:user}", "app"),
            ("${file:/run/db.properties:pass word}", "xA"),
            ("${directory:/run/secrets:token}", "line 1\nline 2\n"),
            ("${topic}-${timestamp}", "${topic}-${timestamp}"),
            ("${vault:a:b}", "${vault:a:b}"),
            ("${env:PASSWORD", "${env:PASSWORD"),
            ("$", "$"),
        ] {
            assert_eq!(resolved(text).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn a_missing_value_is_reported_with_its_key() {
        for text in
            ["${env:NOPE}", "${file:/run/db.properties:nope}", "${file:/none:a}", "${directory:/run/secrets:nope}"]
        {
            let error = resolved(text).unwrap_err().to_string();
            assert!(error.contains(text) && error.contains("k is"), "{error}");
        }
    }

    #[test]
    fn directory_provider_rejects_path_traversal() {
        for text in ["${directory:/run/secrets:../db.properties}", "${directory:/run/secrets:/etc/passwd}"] {
            assert!(resolved(text).unwrap_err().to_string().contains("file name"), "{text}");
        }
    }

    #[test]
    fn paths_and_names_may_be_limited() {
        let limited = providers(&[
            ("config.providers.file.param.allowed.paths", "/etc/levada"),
            ("config.providers.env.param.allowlist.pattern", "LEVADA_.*"),
        ]);
        for text in ["${file:/run/db.properties:user}", "${file:/etc/levada/../shadow:user}", "${env:PASSWORD}"] {
            let error = limited.resolve(&config(&[("k", text)])).unwrap_err().to_string();
            assert!(error.contains("not allowed"), "{error}");
        }
    }

    #[test]
    fn restores_placeholders_in_messages_and_task_configurations() {
        let original = config(&[("password", "${env:PASSWORD}"), ("port", "${env:PORT}"), ("other", "${env:OTHER}")]);
        let resolved = providers(&[]).resolve(&original).unwrap();
        assert_eq!(
            resolved.masked("login with s3cret-pass or s3cret-pass-2 failed"),
            "login with ${env:PASSWORD} or ${env:OTHER} failed"
        );
        let task = config(&[("password", "s3cret-pass"), ("port", "5"), ("url", "//u:s3cret-pass@h"), ("count", "5")]);
        let expected = config(&[
            ("password", "${env:PASSWORD}"),
            ("port", "${env:PORT}"),
            ("url", "//u:${env:PASSWORD}@h"),
            ("count", "5"),
        ]);
        assert_eq!(resolved.unresolve(&original, task), expected);
    }

    #[test]
    fn rejects_invalid_providers() {
        let wrong = |pairs: &[(&str, &str)]| {
            Providers::from_worker(&config(pairs), std::sync::Arc::new(Fake)).unwrap_err().to_string()
        };
        assert!(wrong(&[("config.providers", "a")]).contains("config.providers.a.class"));
        let error = wrong(&[("config.providers", "a"), ("config.providers.a.class", "x.Vault")]);
        assert!(error.contains("x.Vault"), "{error}");
    }
}
