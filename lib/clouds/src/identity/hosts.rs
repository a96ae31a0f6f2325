//! Decides which hosts may get the node's own Google or Entra token. A server could use it on any other server, so whoever
//! may create a connector must not be able to choose the recipient.

use crate::{AzureCredentials, GcsCredentials, Options, values::parse_endpoint};
use levada_connector_api::NodeSettings;
use levada_store::{Error, Result};

/// The services that the clouds operate themselves. Database servers are not among them, because anyone can create one.
const GOOGLE_CATALOG: &str = "biglake.googleapis.com";
const GOOGLE_STORES: &[&str] = &["*.googleapis.com"];
const AZURE_STORES: &[&str] = &[
    "*.core.windows.net",
    "*.core.usgovcloudapi.net",
    "*.core.chinacloudapi.cn",
    "*.storage.azure.net",
    "*.fabric.microsoft.com",
];
/// Where emulators run. They need no entry until the list is set.
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "[::1]"];

fn configured() -> &'static [String] {
    NodeSettings::installed().map_or(&[], |node| &node.identity_hosts)
}

pub(super) fn check(host: &str) -> Result<()> {
    let mut allowed = configured().iter().map(String::as_str).chain([GOOGLE_CATALOG]);
    if allowed.any(|pattern| covers(pattern, host)) {
        return Ok(());
    }

    Err(Error::config(format!(
        "the node's token is not sent to {host}, because it works on other servers too; add {host} to \
         worker.cloud.identity.allowed.hosts in the node's settings, and restart the node"
    )))
}

/// Checks a store's endpoint, if it would get the node's token.
pub(crate) fn check_store(options: &Options) -> Result<()> {
    let (endpoint, network, own_stores) = match options {
        Options::Gcs(gcs) if matches!(gcs.credentials, GcsCredentials::Default | GcsCredentials::File(_)) => {
            (&gcs.endpoint, &gcs.network, GOOGLE_STORES)
        }
        #[cfg(feature = "azure")]
        Options::Azure(azure) if crate::azure::has_ambient_key(&azure.account) => return Ok(()),
        Options::Azure(azure) if matches!(azure.credentials, AzureCredentials::Default) => {
            (&azure.endpoint, &azure.network, AZURE_STORES)
        }
        _ => return Ok(()),
    };
    let Some(endpoint) = endpoint else { return Ok(()) };

    let url = parse_endpoint(endpoint)?;
    let host = url.host_str().unwrap_or_default();
    let is_own_store = url.scheme() == "https" && own_stores.iter().any(|pattern| covers(pattern, host));
    let is_emulator = LOOPBACK.contains(&host) && network.proxy.is_none() && configured().is_empty();
    if is_own_store || is_emulator { Ok(()) } else { check(host) }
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
    use crate::{GcsOptions, Network};
    use levada_store::Retries;
    use std::time::Duration;

    #[test]
    fn without_a_list_only_the_cloud_and_an_emulator_get_the_nodes_token() {
        for (endpoint, credentials, is_allowed) in [
            ("https://storage-shop.p.googleapis.com", GcsCredentials::Default, true),
            ("http://127.0.0.1:4443", GcsCredentials::Default, true),
            ("http://storage.googleapis.com", GcsCredentials::Default, false),
            ("https://store.invalid", GcsCredentials::Default, false),
            ("https://store.invalid", GcsCredentials::Anonymous, true),
        ] {
            let retries = Retries { times: 0, first_wait: Duration::ZERO, longest_wait: Duration::ZERO };
            let network = Network::new(retries, Duration::ZERO);
            let mut options = GcsOptions::new("shop".to_owned(), credentials, network);
            options.endpoint = Some(endpoint.to_owned());

            assert_eq!(check_store(&Options::Gcs(options)).is_ok(), is_allowed, "{endpoint}");
        }
    }

    #[test]
    fn a_pattern_covers_only_whole_labels() {
        let hosts = ["DB.shop.example.", "a.db.shop.example", "myshop.example", "db.shop.example.test"];

        assert_eq!(hosts.map(|host| covers("db.shop.example", host)), [true, false, false, false]);
        assert_eq!(hosts.map(|host| covers("*.shop.example", host)), [true, true, false, false]);
        assert_eq!(hosts.map(|host| covers("*shop.example", host)), [false; 4]);
    }
}
