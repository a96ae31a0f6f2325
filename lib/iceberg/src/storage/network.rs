//! The properties that say how a store is reached, which all clouds have below their own prefix. Pure.

use super::properties::PropertyReader;
use levada_clouds::{Network, check_endpoint};
use levada_http::Url;
use levada_store::{Proxy, Retries, TrustStoreFile};
use std::time::Duration;

const RETRIES: Retries =
    Retries { times: 5, first_wait: Duration::from_millis(200), longest_wait: Duration::from_secs(5) };
const TIMEOUT: Duration = Duration::from_secs(60);

/// Connections without a proxy or a trust store.
pub(super) fn direct() -> Network {
    Network::new(RETRIES, TIMEOUT)
}

/// `GROUP.proxy.*` and `GROUP.ssl.truststore.*`. `trust_key` is the connector's key of that trust store.
pub(super) fn read(reader: &mut PropertyReader<'_>, group: &str, trust_key: &'static str) -> Network {
    let url = proxy_url(reader, &format!("{group}.proxy.url"));
    let trust_store = reader.owned(&format!("{group}.ssl.truststore.location")).map(|path| TrustStoreFile {
        key: trust_key,
        path,
        password: reader.secret(&format!("{group}.ssl.truststore.password")).unwrap_or_default(),
    });

    Network { proxy: url.map(|url| proxy(reader, group, url)), trust_store, ..direct() }
}

/// The proxy at `url`, with the credentials of `group`.
pub(super) fn proxy(reader: &mut PropertyReader<'_>, group: &str, url: Url) -> Proxy {
    let user = reader.owned(&format!("{group}.proxy.user"));
    Proxy::new(url.into(), user, reader.secret(&format!("{group}.proxy.password")))
}

/// The address of a proxy.
pub(crate) fn proxy_url(reader: &mut PropertyReader<'_>, name: &str) -> Option<Url> {
    let given = reader.text(name)?;
    let url = Url::parse(given).ok().filter(|url| matches!(url.scheme(), "http" | "https") && !given.contains('@'));
    if url.is_none() {
        reader.reject_secret(name, "use http://HOST:PORT, without a user or password");
    }
    url
}

/// The address of a store that is not S3.
pub(super) fn cloud_endpoint(reader: &mut PropertyReader<'_>, name: &str) -> Option<String> {
    let url = reader.owned(name)?;
    if let Err(error) = check_endpoint(&url) {
        reader.reject_secret(name, &error.to_string());
    }
    Some(url)
}
