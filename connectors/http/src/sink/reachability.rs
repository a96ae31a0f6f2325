//! Checks that a sink's server accepts connections, so that a task without records is not healthy in vain (invariant 11).
//!
//! No request is sent, because many receivers take any request for an event, whatever its method.

use super::config::Settings;
use futures_util::future::try_join_all;
use levada_connector_api::{ConnectorError, Result};
use reqwest::Url;
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{net::TcpStream, time::timeout};

/// The task takes no records while it waits.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// The most servers that one task checks.
const MAX_SERVERS: usize = 16;

/// The `HOST:PORT` of each server that gets the records of `topics`. If those are unknown, only a server that gets all.
pub(super) fn addresses(settings: &Settings, topics: &[Arc<str>]) -> BTreeSet<String> {
    if let Some(proxy) = &settings.client.proxy {
        return BTreeSet::from([format!("{}:{}", proxy.host, proxy.port)]);
    }

    let address = |topic: &str| {
        let url = Url::parse(&settings.url.start_for(topic)).ok()?;
        Some(format!("{}:{}", url.host_str()?, url.port_or_known_default()?))
    };

    // Two names get one address only if the host does not depend on them.
    if address("a") == address("b") {
        return address("a").into_iter().collect();
    }
    topics.iter().filter_map(|topic| address(topic)).collect()
}

pub(super) async fn check(addresses: &BTreeSet<String>) -> Result<()> {
    try_join_all(addresses.iter().take(MAX_SERVERS).map(|address| connect(address))).await.map(drop)
}

async fn connect(address: &str) -> Result<()> {
    let cause = match timeout(MAX_WAIT, TcpStream::connect(address)).await {
        Ok(Ok(_)) => return Ok(()),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no connection within {} s", MAX_WAIT.as_secs()),
    };
    Err(ConnectorError::retriable(format!("{address} can't be reached: {cause}")))
}
