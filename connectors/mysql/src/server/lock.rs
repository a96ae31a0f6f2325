//! The only lock that blocks the application's writes (invariant 14).

use super::{catalog::UNKNOWN_CODES, facts::Server};
use crate::{
    binlog::TableName,
    config::{LockingMode, SourceConfig},
    error::{During, Error, Result},
    net::Session,
    table::quote_table,
};
use std::time::Duration;
use tokio::time::timeout;

const ACTION: &str = "blocking writes for the start of the snapshot (snapshot.locking.mode)";
/// Writes queue behind a lock that waits. The servers accept no shorter timeout.
const SHORT_WAIT: Duration = Duration::from_secs(1);
/// The server releases a momentary lock after this time, even if the task is paused or its node is frozen.
const MAX_HOLD_SECONDS: u32 = 3;

/// What a configuration may lock, and for how long.
#[derive(Clone, Copy)]
pub(super) struct LockPolicy {
    may_lock_server: bool,
    is_momentary: bool,
    wait: Duration,
}

/// Blocks writes until it is released or dropped.
pub(super) struct WriteLock(Session);

impl LockPolicy {
    pub(super) fn new(config: &SourceConfig) -> Self {
        let may_lock_server = config.may_lock_server();
        let wait = if may_lock_server { config.snapshot.lock_timeout.max(SHORT_WAIT) } else { SHORT_WAIT };
        Self { may_lock_server, is_momentary: config.initial.locking != LockingMode::Extended, wait }
    }

    /// The policy of the reads beside the stream, unless they may lock nothing.
    pub(super) fn beside_stream(config: &SourceConfig) -> Option<Self> {
        config.may_lock_tables().then_some(Self { may_lock_server: false, is_momentary: true, wait: SHORT_WAIT })
    }

    /// Blocks writes to `tables`. `None` if the user may take no such lock.
    pub(super) async fn acquire(self, server: &Server, tables: &[TableName]) -> Result<Option<WriteLock>> {
        let mut session = server.session().await?;
        let locks: Vec<_> =
            tables.iter().map(|name| format!("{} READ", quote_table(&name.database, &name.table))).collect();
        session.execute(&format!("SET SESSION lock_wait_timeout = {}", self.wait.as_secs())).await.during(ACTION)?;
        if self.is_momentary {
            session.execute(&format!("SET SESSION wait_timeout = {MAX_HOLD_SECONDS}")).await.during(ACTION)?;
        }

        let action =
            format!("locking {} for the start of the snapshot (snapshot.locking.mode)", TableName::list(tables));
        let is_locked = (self.may_lock_server
            && self.request(&mut session, &action, "FLUSH TABLES WITH READ LOCK").await?)
            || locks.is_empty()
            || self.request(&mut session, &action, &format!("LOCK TABLES {}", locks.join(", "))).await?;
        Ok(is_locked.then(|| WriteLock(session)))
    }

    /// Returns false if the user lacks the privilege.
    async fn request(self, session: &mut Session, action: &str, sql: &str) -> Result<bool> {
        // The server's timeout applies to each table, and it keeps the earlier locks meanwhile.
        let Ok(response) = timeout(self.wait + SHORT_WAIT, session.execute(sql)).await else {
            return Err(Error::Busy(format!("{action}: the lock was not granted in time")));
        };
        match response.during(action) {
            Err(error) if error.is_denied() => Ok(false),
            Err(error) if error.code().is_some_and(|code| UNKNOWN_CODES.contains(&code)) => {
                Err(Error::Busy(error.to_string()))
            }
            response => response.map(|_| true),
        }
    }
}

impl WriteLock {
    /// Fails if the server has ended the lock earlier.
    pub(super) async fn release(mut self) -> Result<()> {
        let released = self.0.execute("UNLOCK TABLES").await;
        self.0.close().await;
        released.map(drop).map_err(|error| Error::Busy(format!("{ACTION}: the lock has expired: {error}")))
    }
}
