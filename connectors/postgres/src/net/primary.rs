//! Finds the primary among several hosts. No host that is frozen, full or misconfigured keeps the others from being tried.

use super::{
    dial::{Dialer, is_local_to_host},
    session::Credentials,
    sql::Sql,
};
use crate::error::{Error, Result};
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use levada_connector_api::ErrorKind;
use std::time::Duration;

/// The time after which the next host is tried beside a slow one.
const HEAD_START: Duration = Duration::from_secs(2);

/// Whether a server accepts writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Primary,
    /// A primary whose sessions begin read-only: a former one that was fenced, or any one for a role that only reads.
    ReadOnly,
    Standby,
}

impl Role {
    /// The SQL expression for [`Self::parse`].
    pub(crate) const SQL: &str =
        "CASE WHEN pg_is_in_recovery() THEN 'standby' ELSE current_setting('transaction_read_only') END";

    pub(crate) fn parse(value: Option<&str>) -> Self {
        match value {
            Some("standby") => Self::Standby,
            Some("on") => Self::ReadOnly,
            _ => Self::Primary,
        }
    }
}

/// The session that `open` returns for the primary. Later sessions of `hosts` begin with that host.
pub(crate) async fn find_primary<T, F>(hosts: &Dialer, open: impl Fn(Dialer) -> F) -> Result<T>
where
    F: Future<Output = Result<(T, Role)>>,
{
    let attempt = |(place, host): (usize, Dialer)| {
        let (address, opening) = (host.address(), Box::pin(open(host)));
        async move { (place, address, opening.await) }
    };
    let (mut waiting, mut running) = (hosts.each_host().into_iter().enumerate(), FuturesUnordered::new());
    let (mut found, mut rejected) = (None, Vec::new());
    loop {
        running.extend(waiting.next().map(&attempt));
        match tokio::time::timeout(HEAD_START, running.next()).await {
            Ok(Some((place, _, Ok((session, Role::Primary))))) => {
                found = Some((place, session));
                break;
            }
            Ok(Some((place, _, Ok((session, Role::ReadOnly))))) => found = found.or(Some((place, session))),
            Ok(Some((_, address, other))) => rejected.push((address, other.err())),
            Err(_) if found.is_none() || waiting.len() > 0 => {}
            Ok(None) | Err(_) => break,
        }
    }
    let (place, session) = found.ok_or_else(|| no_primary(rejected))?;
    hosts.prefer(place);
    Ok(session)
}

/// The error for hosts that have failed, or with `None` are standbys. It is final only if no promotion or restart can help.
pub(super) fn no_primary(hosts: Vec<(String, Option<Error>)>) -> Error {
    let describe = |(address, error): &(String, Option<Error>)| match error {
        None => format!("{address} is a standby"),
        Some(error @ (Error::Connect { .. } | Error::Tls { .. })) => error.to_string(),
        Some(error) => format!("{address}: {error}"),
    };
    let summary = Error::NoPrimary(hosts.iter().map(describe).collect::<Vec<_>>().join("; "));
    let Some(errors) = hosts.into_iter().map(|(_, error)| error).collect::<Option<Vec<_>>>() else { return summary };
    if errors.is_empty() {
        return Error::Setup("database.hostname names no host".to_owned());
    }
    let is_final = |error: &Error| error.kind() != ErrorKind::Retriable;
    let is_unanimous = errors.len() == 1 || errors.iter().all(is_final);
    errors.into_iter().find(|error| is_unanimous || (is_final(error) && !is_local_to_host(error))).unwrap_or(summary)
}

/// Opens an SQL session on the host that a sink writes to.
pub(crate) async fn connect_to_primary(
    hosts: &Dialer,
    login: &Credentials,
    timeout: Option<Duration>,
    options: &str,
) -> Result<Sql> {
    connect_to_primary_except(hosts, login, timeout, options, "").await
}

/// Like [`connect_to_primary`], but the setting `kept` retains the server's value.
pub(crate) async fn connect_to_primary_except(
    hosts: &Dialer,
    login: &Credentials,
    timeout: Option<Duration>,
    options: &str,
    kept: &str,
) -> Result<Sql> {
    let open = |host: Dialer| async move {
        let sql = Sql::connect_except(&host, login, timeout, (super::LEVADA, options), kept).await?;
        let row = sql.row("the server's role can't be read", &format!("SELECT {}", Role::SQL)).await?;
        Ok((sql, Role::parse(row.as_ref().and_then(|row| row.get(0)))))
    };
    find_primary(hosts, open).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::ConnectionConfig;
    use levada_connector_api::{Config, ConnectorConfig as _};

    /// Each host behaves as its name says. Nothing is dialled.
    async fn find(hosts: &str) -> Result<String> {
        let keys = [("hostname", hosts), ("user", "u"), ("dbname", "d")];
        let keys = Config::from_iter(keys.map(|(key, value)| (format!("database.{key}"), value.to_owned())));
        let open = |host: Dialer| async move {
            let name = host.address().replace(":5432", "");
            let role = match name.as_str() {
                "frozen" => std::future::pending().await,
                "primary" => Role::Primary,
                "fenced" => Role::ReadOnly,
                "standby" => Role::Standby,
                code => return Err(Error::server("the session is rejected", code, "no")),
            };
            Ok((name, role))
        };
        find_primary(&Dialer::new(&ConnectionConfig::parse(&keys).unwrap())?, open).await
    }

    #[tokio::test]
    async fn no_other_host_hides_the_primary() {
        let (last, read_only) = tokio::join!(find("frozen,53300,standby,fenced,primary"), find("fenced,frozen"));
        assert_eq!([last.unwrap(), read_only.unwrap()], ["primary", "fenced"]);
    }

    #[tokio::test]
    async fn the_error_has_the_cause_of_each_host() {
        let error = find("standby,28000").await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Retriable);
        assert!(
            error.to_string().contains("standby:5432 is a standby; 28000:5432: the session is rejected"),
            "{error}"
        );
        assert_eq!(find("57P03,28000").await.unwrap_err().kind(), ErrorKind::Retriable);
        assert_eq!(find("57P03,28P01").await.unwrap_err().code(), Some("28P01"));
    }
}
