//! Whether a server that is a replica still receives the changes of its primary.

use crate::{
    error::{During, Result},
    flavor::Flavor,
    kinds::REPLICA_STOPPED,
    net::Session,
};
use levada_connector_api::{Diagnostic, Remedy};
use std::time::Duration;

const ACTION: &str = "checking whether the server is a replica";

/// The state of a server's replication. The worst of its channels counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Upstream {
    /// It replicates from no other server.
    None,
    /// It is this far behind.
    Following(Duration),
    /// It does not receive changes, or does not apply them.
    Stopped,
}

impl Upstream {
    /// How far the server is behind its primary, unless it has stopped.
    pub(crate) fn lag(self) -> Option<Duration> {
        match self {
            Self::None => Some(Duration::ZERO),
            Self::Following(lag) => Some(lag),
            Self::Stopped => None,
        }
    }

    /// The server's own error is omitted, because it can quote the values of masked columns (invariant 16).
    pub(crate) fn problem(self) -> Option<Diagnostic> {
        let text = "the server is a replica whose replication has stopped, so the primary's changes do not arrive";
        let instruction =
            "If it is the new primary, run RESET REPLICA ALL and turn read_only off. Otherwise find the cause with";
        (self == Self::Stopped).then(|| {
            Diagnostic::degraded(text)
                .with_kind(REPLICA_STOPPED)
                .with_remedy(Remedy::sql(instruction, "SHOW REPLICA STATUS;"))
        })
    }
}

pub(crate) async fn upstream(session: &mut Session) -> Result<Upstream> {
    let server = session.server();
    let sql = match server.flavor {
        Flavor::MariaDb => return on_mariadb(session).await,
        Flavor::MySql if server.number >= (8, 0, 22) => "SHOW REPLICA STATUS",
        Flavor::MySql => "SHOW SLAVE STATUS",
    };
    worst_channel(session, sql).await
}

/// Whether the server replicates from another one. On MariaDB, a channel that is stopped does not count.
pub(crate) async fn is_replica(session: &mut Session) -> Result<bool> {
    match session.server().flavor {
        Flavor::MariaDb => has_applier(session).await,
        Flavor::MySql => Ok(upstream(session).await? != Upstream::None),
    }
}

async fn has_applier(session: &mut Session) -> Result<bool> {
    let rows = session.query("SHOW GLOBAL STATUS LIKE 'Slaves_running'").await.during(ACTION)?;
    Ok(rows.first().and_then(|row| row.number::<u64>(1)).is_some_and(|running| running > 0))
}

/// Whether MariaDB's default channel has a primary, which gives it a heartbeat period, but no connection to it.
async fn has_lost_primary(session: &mut Session) -> Result<bool> {
    let sql = "SHOW GLOBAL STATUS WHERE Variable_name = 'Slave_running' AND Value = 'OFF' \
               OR Variable_name = 'Slave_heartbeat_period' AND Value <> '0.000'";
    Ok(session.query(sql).await.during(ACTION)?.len() == 2)
}

/// The channels need the privilege `SLAVE MONITOR`. Without it, only `read_only` distinguishes a stopped replica from a promoted one.
async fn on_mariadb(session: &mut Session) -> Result<Upstream> {
    let rows =
        session.query("SELECT @@gtid_slave_pos <> '', CONCAT(@@read_only) NOT IN ('0', 'OFF')").await.during(ACTION)?;
    let [has_replicated, is_read_only] = [0, 1].map(|index| rows.first().and_then(|row| row.text(index)) == Some("1"));
    let is_running = has_applier(session).await?;
    // A primary is not asked, because each rejected statement counts as a denied access.
    if !has_replicated && !is_running {
        return Ok(Upstream::None);
    }
    match worst_channel(session, "SHOW ALL SLAVES STATUS").await {
        Err(error) if error.is_denied() => Ok(match (is_running, is_read_only) {
            (true, _) if !has_lost_primary(session).await? => Upstream::Following(Duration::ZERO),
            (true, _) | (false, true) => Upstream::Stopped,
            (false, false) => Upstream::None,
        }),
        upstream => upstream,
    }
}

/// A channel's lag is null if its applier has stopped, or has caught up while its receiver has no connection.
async fn worst_channel(session: &mut Session, sql: &str) -> Result<Upstream> {
    let columns = session.start_query(sql).await.during(ACTION)?;
    let (lag, mut worst) = (columns.iter().position(|name| name.starts_with("Seconds_Behind_")), Upstream::None);
    while let Some(row) = session.next_row().await.during(ACTION)? {
        let lag = lag.and_then(|index| row.number(index)).map(Duration::from_secs);
        worst = worst.max(lag.map_or(Upstream::Stopped, Upstream::Following));
    }
    Ok(worst)
}
