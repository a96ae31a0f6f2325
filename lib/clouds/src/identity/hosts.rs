//! Decides which hosts may get the node's own Google or Entra token. A server could use it on any other server, so whoever
//! may create a connector must not be able to choose the recipient.

use crate::{AzureCredentials, GcsCredentials, Options, values::parse_endpoint};
use levada_connector_api::NodeSettings;
use levada_store::{Error, Result};

/// The services that the clouds operate themselves. Database servers are not among them, because anyone can create one.
const OWN_SERVICES: [&str; 4] =
    ["biglake.googleapis.com", "storage.googleapis.com", "*.blob.core.windows.net", "*.dfs.core.windows.net"];

fn configured() -> &'static [String] {
    NodeSettings::installed().map_or(&[], |node| &node.identity_hosts)
}

pub(super) fn check(host: &str) -> Result<()> {
    let mut allowed = configured().iter().map(String::as_str).chain(OWN_SERVICES);
    if allowed.any(|pattern| covers(pattern, host)) {
        return Ok(());
    }

    Err(Error::config(format!(
        "the node's token is not sent to {host}, because it works on other servers too; add {host} to \
         worker.cloud.identity.allowed.hosts in the node's settings, and restart the node"
    )))
}

/// Checks a store's endpoint. Earlier releases accepted any, so the list binds stores only once it is set.
pub(crate) fn check_store(options: &Options) -> Result<()> {
    let endpoint = match options {
        _ if configured().is_empty() => None,
        Options::Gcs(gcs) if matches!(gcs.credentials, GcsCredentials::Default | GcsCredentials::File(_)) => {
            gcs.endpoint.as_deref()
        }
        Options::Azure(azure) if matches!(azure.credentials, AzureCredentials::Default) => azure.endpoint.as_deref(),
        _ => None,
    };

    let url = endpoint.map(parse_endpoint).transpose()?;
    url.map_or(Ok(()), |url| check(url.host_str().unwrap_or_default()))
}

/// `pattern` is a host, or `*.DOMAIN`.
fn covers(pattern: &str, host: &str) -> bool {
    let [pattern, host] =
        [pattern, host].map(|name| name.trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase());

    match pattern.strip_prefix('*') {
        Some(domain) => domain.starts_with('.') && host.ends_with(domain),
        None => pattern == host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_covers_only_whole_labels() {
        let hosts = ["DB.shop.example.", "a.db.shop.example", "myshop.example", "db.shop.example.test"];

        assert_eq!(hosts.map(|host| covers("db.shop.example", host)), [true, false, false, false]);
        assert_eq!(hosts.map(|host| covers("*.shop.example", host)), [true, true, false, false]);
        assert_eq!(hosts.map(|host| covers("*shop.example", host)), [false; 4]);
    }
}
