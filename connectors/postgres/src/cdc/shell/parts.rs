//! The sessions that read parts in the background, as tasks on the stream's thread.

use crate::{
    cdc::{
        machine::{Arrival, Capture, FurtherPart, Opening, PartPlan, PartRequest},
        server::{self, Database},
    },
    config::SourceConfig,
    error::{Error, Result},
    net::Sql,
};
use levada_table_sync::source::reader::{KEYLESS_TIMEOUT, PartId, RELEASE_AFTER};
use std::{
    cell::RefCell, collections::BTreeMap, future::poll_fn, pin::pin, rc::Rc, sync::Arc, task::Poll, time::Duration,
};
use tokio::{
    sync::mpsc,
    task::{JoinHandle, spawn_local},
    time::{Instant, timeout},
};

/// The batches that a session reads ahead.
const READ_AHEAD: usize = 4;
/// How long a session is kept for another part. A new one for each would cost the server more than a small table does.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// A part that is being read. Dropping it closes its session.
struct Running {
    task: JoinHandle<()>,
    arrivals: mpsc::Receiver<Arrival>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The sessions of one stream.
#[derive(Default)]
pub(super) struct PartSessions {
    /// The session of the part that was just opened.
    opened: Option<Sql>,
    running: BTreeMap<PartId, Running>,
    idle: Rc<RefCell<Vec<(Sql, Instant)>>>,
    /// The configuration, for the sessions that connect in the background.
    config: Option<Rc<SourceConfig>>,
}

impl PartSessions {
    /// Begins the transaction of a part.
    pub(super) async fn open(
        &mut self,
        database: &mut Database<'_>,
        capture: &mut Capture,
        request: &PartRequest,
    ) -> Result<Opening> {
        database.reconnect_if_closed().await?;
        let oid = match server::find_table(database, &capture.planner, request).await? {
            Ok(oid) => oid,
            Err(obstacle) => return Ok(obstacle),
        };
        let sql = match self.take_idle() {
            Some(sql) => sql,
            None => match database.connect().await {
                Err(error @ Error::Server { .. }) => {
                    return Ok(Opening::Waits(format!("the server accepts a further session: {error}")));
                }
                other => other?,
            },
        };
        Box::pin(server::open_part(database, self.opened.insert(sql), oid, &mut capture.planner, request)).await
    }

    /// Ends that transaction.
    pub(super) async fn abandon(&mut self) {
        if let Some(sql) = self.opened.take()
            && server::end_part(&sql).await.is_ok()
        {
            self.idle.borrow_mut().push((sql, Instant::now()));
        }
    }

    /// Reads rows in that transaction, in batches of up to `batch_rows`.
    pub(super) fn read(&mut self, id: PartId, plan: Arc<PartPlan>, batch_rows: usize) {
        let opened = self.opened.take();
        self.spawn(id, plan, batch_rows, async |_| opened);
    }

    /// Opens a further part and reads it, without waiting for the server.
    pub(super) fn read_further(&mut self, database: &Database<'_>, id: PartId, part: FurtherPart, batch_rows: usize) {
        let idle = self.take_idle();
        let config = Rc::clone(self.config.get_or_insert_with(|| Rc::new(database.config.clone())));
        let (source_server, version, publication) =
            (database.server.clone(), database.version, database.publication.clone());

        self.spawn(id, Arc::clone(&part.plan), batch_rows, async move |sender| {
            let open = async {
                let sql = match idle {
                    Some(sql) => sql,
                    None => source_server.connect(&config).await.ok()?,
                };
                let opened = server::open_further_part(&sql, version, &publication, &part).await?;
                Some((sql, opened))
            };

            let (sql, arrival) = Box::pin(open).await.unzip();
            sender.send(arrival.unwrap_or(Arrival::Outdated)).await.ok()?;
            sql
        });
    }

    fn take_idle(&self) -> Option<Sql> {
        self.idle.borrow_mut().pop().map(|(sql, _)| sql).filter(|sql| !sql.is_closed())
    }

    /// Reads a part in the session that `open` returns, whose transaction has begun.
    fn spawn(
        &mut self,
        id: PartId,
        plan: Arc<PartPlan>,
        batch_rows: usize,
        open: impl AsyncFnOnce(mpsc::Sender<Arrival>) -> Option<Sql> + 'static,
    ) {
        let (idle, (sender, arrivals)) = (Rc::clone(&self.idle), mpsc::channel(READ_AHEAD));
        let max_wait = if plan.source.table.key_schema().is_some() { RELEASE_AFTER } else { KEYLESS_TIMEOUT };
        let task = spawn_local(async move {
            let Some(sql) = open(sender.clone()).await else { return };
            let send =
                async |lines| sender.send_timeout(Arrival::Rows(lines), max_wait).await.map_err(|_| Error::Stopped);
            let last = match Box::pin(server::read_part(&sql, &plan, batch_rows, send)).await {
                Ok(end) => {
                    idle.borrow_mut().push((sql, Instant::now()));
                    end
                }
                Err(Error::Stopped) => return,
                Err(error) => {
                    drop(sql);
                    Arrival::Failed(error)
                }
            };
            // This fails only if the part was cancelled.
            let _ = sender.send(last).await;
        });
        self.running.insert(id, Running { task, arrivals });
    }

    pub(super) fn cancel(&mut self, id: PartId) {
        self.running.remove(&id);
    }

    pub(super) fn running(&self) -> impl Iterator<Item = PartId> {
        self.running.keys().copied()
    }

    /// The next arrival of one of these parts. Cancel-safe.
    pub(super) async fn arrival(&mut self, wanted: &[PartId]) -> (PartId, Arrival) {
        let (id, arrival) = poll_fn(|context| {
            let poll = |id: &PartId| match self.running.get_mut(id)?.arrivals.poll_recv(context) {
                Poll::Ready(arrival) => Some((*id, arrival.unwrap_or(Arrival::Released))),
                Poll::Pending => None,
            };
            wanted.iter().find_map(poll).map_or(Poll::Pending, Poll::Ready)
        })
        .await;
        if arrival.is_last() {
            self.cancel(id);
        }
        (id, arrival)
    }

    /// Closes the sessions that no part has needed lately.
    pub(super) fn close_idle(&self) {
        self.idle.borrow_mut().retain(|(_, since)| since.elapsed() < IDLE_TIMEOUT);
    }

    /// Waits for `work`, during which no rows are taken. If that takes long, as in a paused connector, the parts release their
    /// locks and snapshots (invariant 14).
    pub(super) async fn releasing_during<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        if !self.running.is_empty() {
            if let Ok(result) = timeout(RELEASE_AFTER, &mut work).await {
                return result;
            }
            self.running.values().for_each(|running| running.task.abort());
            self.close_idle();
        }
        work.await
    }
}
