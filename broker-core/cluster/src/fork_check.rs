//! Before a member starts Raft, it compares its metadata log with that of the running cluster: see
//! [`StoredLog::yield_to`].

use std::collections::BTreeSet;

use levada_env::Env;
use levada_env::net::TcpStream;
use levada_env::time::{Duration, timeout};
use tokio::task::JoinSet;

use super::calls::{NodeRequest, NodeResponse};
use super::links::Links;
use super::seeds::Seeds;
use levada_broker_config::BrokerConfig;
use levada_broker_log::RAFT_DIR;
use levada_broker_quorum::raft::{RaftError, StoredLog};

/// How long a start waits for nodes that do not respond. They may be starting too.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The round trips of a request on a new connection, with TLS and authentication.
const ROUND_TRIPS: u32 = 7;

/// Removes the entries of this member's metadata log that conflict with the running cluster's. Does nothing if no
/// cluster runs.
pub async fn resolve_fork(env: &Env, config: &BrokerConfig, links: &Links) -> Result<(), RaftError> {
    let stored = StoredLog::open(env, &config.log_dir.join(RAFT_DIR)).await?;
    let Some(last_term) = stored.history().last_term() else { return Ok(()) };
    let others = stored.addresses().iter().filter(|(id, _)| **id != config.node_id).map(|(_, address)| address);
    let own = stored.addresses().get(&config.node_id);
    let seeds = Seeds::resolve(config).await.addresses;
    let targets: BTreeSet<&String> = others.chain(seeds.iter().filter(|join| Some(*join) != own)).collect();
    let mut calls = JoinSet::new();
    for address in targets {
        let (links, address, clock) = (links.clone(), address.clone(), env.clock.clone());
        calls.spawn(async move {
            // Nothing has been measured yet, so the time to connect stands for the round trip time.
            let started = clock.now();
            timeout(TIMEOUT, TcpStream::connect(&address)).await.ok()?.ok()?;
            let limit = TIMEOUT + ROUND_TRIPS * clock.now().saturating_duration_since(started);
            links.ask(&address, NodeRequest::CommittedHistory, limit).await.ok()
        });
    }
    while let Some(response) = calls.join_next().await {
        // A leader may have no majority only because this node is missing.
        if let Ok(Some(NodeResponse::CommittedHistory(theirs))) = response
            && (theirs.has_quorum || theirs.leads_in_term.is_some_and(|term| term >= last_term))
        {
            return stored.yield_to(&theirs.history).await;
        }
    }
    Ok(())
}
