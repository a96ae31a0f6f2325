//! Waits for the transactions that are in MySQL's binlog, but that other sessions do not see yet.

use super::log::log_events;
use crate::{
    error::{During, Error, Result},
    net::Session,
    position::LogPosition,
};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const ACTION: &str = "waiting for running commits";
pub(super) const COMMIT_POLL: Duration = Duration::from_millis(2);
/// The queries with which [`await_commits`] begins.
pub(super) const OWNED_GTIDS: &str = "SELECT @@global.gtid_owned, @@global.binlog_order_commits";
pub(super) const ANONYMOUS_COMMITS: &str = "SHOW GLOBAL STATUS LIKE 'Ongoing_anonymous_transaction_count'";

pub(super) fn commits_are_slow() -> Error {
    Error::Busy(
        "transactions are in the binlog, but their commits do not finish. A semisynchronous replica may be offline; on a \
         MySQL server that is never idle, set gtid_mode=ON or binlog_order_commits=ON"
            .to_owned(),
    )
}

/// Waits until other sessions see the transactions before `log`. From its place in the binlog to the end of its commit, a
/// transaction owns a GTID or is counted as anonymous.
///
/// On a busy server, that count is never zero. But commits finish in the order of the binlog, so if `n` are running, they are its
/// last `n` transactions at most. It is therefore enough that `n` transactions follow `log`.
pub(super) async fn await_commits(session: &mut Session, log: &LogPosition, wait: Duration) -> Result<()> {
    let (deadline, mut owners, mut has_anonymous) = (Instant::now() + wait, None::<Vec<String>>, true);
    let (mut counted_until, mut later) = (log.clone(), 0);
    loop {
        let rows = session.query(OWNED_GTIDS).await.during(ACTION)?;
        let [owned, is_ordered] = [0, 1].map(|index| rows.first().and_then(|row| row.text(index)).unwrap_or_default());
        // Each has the form NUMBER#THREAD.
        let current: Vec<_> = owned.split([':', ',']).filter(|part| part.contains('#')).map(str::to_owned).collect();
        let owners = owners.get_or_insert_with(|| current.clone());
        owners.retain(|owner| current.contains(owner));
        if has_anonymous {
            let rows = session.query(ANONYMOUS_COMMITS).await.during(ACTION)?;
            has_anonymous = rows.first().and_then(|row| row.number::<u64>(1)).is_some_and(|count| count > later);
        }
        if owners.is_empty() && !has_anonymous {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(commits_are_slow());
        }
        sleep(COMMIT_POLL).await;
        if has_anonymous && is_ordered == "1" {
            for event in log_events(session, &counted_until).await? {
                later += u64::from(event.text(2) == Some("Anonymous_Gtid"));
                // A file ends only after its commits.
                has_anonymous &= event.text(2) != Some("Rotate");
                counted_until.offset = event.number(4).unwrap_or(u64::MAX);
            }
        }
    }
}
