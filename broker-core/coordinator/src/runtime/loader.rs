//! Reads partitions into memory when this broker leads them, and lets go of them when it does not any more.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use levada_env::time::{Duration, sleep, timeout};
use levada_wire::records::BatchIter;

use super::shard::{LoadState, shards};
use super::{Fault, LogFault, Service, Shard};

/// Between two tries to read a partition that can't be read.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Between two looks at a high watermark that a new leader waits for. Followers move it with their next fetches.
const WATERMARK_DELAY: Duration = Duration::from_millis(10);

/// Whether a partition can be used, without waiting; it is being loaded after this if it must be.
pub fn check<S: Service>(service: &Arc<S>, shard: &Arc<Shard<S>>) -> Result<(), S::Error> {
    let runtime = service.runtime();
    if !runtime.is_active() {
        return Err(Fault::Unavailable.into());
    }
    if !runtime.log.leads(shard.index) || !runtime.log.is_current() {
        return Err(Fault::NotCoordinator.into());
    }
    begin_loading(service, shard);
    if shard.is_loaded() { Ok(()) } else { Err(Fault::Loading.into()) }
}

/// Waits a moment for a partition to be loaded.
pub async fn loaded<S: Service>(service: &Arc<S>, shard: &Arc<Shard<S>>) -> Result<(), S::Error> {
    let runtime = service.runtime();
    if !runtime.log.leads(shard.index) || !runtime.log.is_current() {
        return Err(Fault::NotCoordinator.into());
    }
    if shard.is_loaded() {
        return Ok(());
    }
    begin_loading(service, shard);
    let mut state = shard.load.subscribe();
    match timeout(runtime.load_wait, state.wait_for(|state| *state == LoadState::Loaded)).await {
        Ok(Ok(_)) => Ok(()),
        _ => Err(Fault::Loading.into()),
    }
}

/// Sees to it that a partition of this broker is loaded or being loaded.
fn begin_loading<S: Service>(service: &Arc<S>, shard: &Arc<Shard<S>>) {
    let runtime = service.runtime();
    if *shard.load.borrow() != LoadState::Unloaded || !runtime.log.leads(shard.index) {
        return;
    }
    let exists = runtime.log.partition_count().is_some();
    let term = shard.term.lock();
    let Some(leader_epoch) = runtime.log.led_epoch(shard.index) else { return };
    let began = shard.load.send_if_modified(|state| {
        let begins = *state == LoadState::Unloaded;
        if begins {
            shard.leader_epoch.store(leader_epoch, Ordering::Release);
            // Without a topic there is nothing to read, and what comes to be written later is in memory then.
            *state = if exists { LoadState::Loading } else { LoadState::Loaded };
        }
        begins
    });
    if began && exists {
        tokio::spawn(load(Arc::clone(service), Arc::clone(shard), *term));
    }
}

/// Loads the partitions that this broker leads, one after the other, since nobody waits for them yet: now, and whenever it comes to lead
/// others. An empty one costs one read of nothing.
pub(crate) async fn keep_loading<S: Service>(service: Arc<S>) {
    let mut active = service.runtime().watch_active();
    tokio::select! {
        () = load_in_turn(&service) => {}
        _ = active.wait_for(|active| !active) => {}
    }
}

async fn load_in_turn<S: Service>(service: &Arc<S>) {
    let runtime = service.runtime();
    loop {
        let shards = runtime.shards();
        for shard in shards.iter().filter(|shard| runtime.log.leads(shard.index)) {
            begin_loading(service, shard);
            let mut state = shard.load.subscribe();
            let _ = state.wait_for(|state| *state != LoadState::Loading).await;
        }
        runtime.to_load.notified().await;
    }
}

/// Waits until every partition of this broker that can be read is in memory. Gives the number of those that can't.
pub async fn all_loaded<S: Service>(service: &Arc<S>) -> usize {
    let runtime = service.runtime();
    let mut failing = 0;
    let shards = runtime.shards();
    for shard in shards.iter().filter(|shard| runtime.log.leads(shard.index)) {
        begin_loading(service, shard);
        let mut state = shard.load.subscribe();
        let ended = state.wait_for(|state| *state != LoadState::Loading).await;
        failing += usize::from(ended.is_ok_and(|state| *state == LoadState::Failing));
    }
    failing
}

/// To be called when another broker may lead the partition than before, or the topic was made. Says what the metadata says now, so that
/// calls may come late, twice, or in another order.
pub fn leadership_changed<S: Service>(service: &Arc<S>, partition: i32) {
    let runtime = service.runtime();
    adopt(service);
    let all = runtime.shards();
    let Some(shard) = usize::try_from(partition).ok().and_then(|index| all.get(index)) else { return };
    if runtime.log.leads(partition) {
        runtime.to_load.notify_one();
    } else {
        let_go(service, shard);
    }
}

/// To be called when this broker leads the partition in a later epoch than before and nobody was told of another leader in between, as after a
/// pause of the process: what is in memory may be older than the log.
pub fn leadership_renewed<S: Service>(service: &Arc<S>, partition: i32) {
    let all = service.runtime().shards();
    if let Some(shard) = usize::try_from(partition).ok().and_then(|index| all.get(index)) {
        let_go(service, shard);
        service.runtime().to_load.notify_one();
    }
}

/// Takes over the number of partitions from a topic that another broker has made.
fn adopt<S: Service>(service: &Arc<S>) {
    let runtime = service.runtime();
    let Some(count) = runtime.log.partition_count() else { return };
    let all = runtime.shards();
    if !runtime.created.swap(true, Ordering::AcqRel) && all.len() as i32 != count {
        all.iter().for_each(|shard| let_go(service, shard));
        runtime.shards.store(Arc::new(shards(count)));
    }
}

/// Ends this broker's say over a partition.
fn let_go<S: Service>(service: &Arc<S>, shard: &Arc<Shard<S>>) {
    let mut term = shard.term.lock();
    if shard.load.send_replace(LoadState::Unloaded) == LoadState::Unloaded {
        return;
    }
    *term += 1;
    service.unload(shard);
    let writes = std::mem::take(&mut shard.queue.lock().writes);
    for write in writes {
        write.done(service, Err(Fault::NotCoordinator.into()));
    }
    tracing::info!(partition = shard.index, "another broker is now the coordinator");
}

/// Loads one partition, trying again while it can't be read. Ends when it is loaded, is another broker's, or the coordinator stops.
async fn load<S: Service>(service: Arc<S>, shard: Arc<Shard<S>>, term: u64) {
    // What was decided in an earlier term is on its way to the log or refused: only after that does the log say all.
    let _ = shard.idle.subscribe().wait_for(|idle| *idle).await;
    while service.runtime().is_active() {
        let replayed = replay(&service, &shard, term).await;
        if settle(&service, &shard, term, replayed) {
            return;
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Takes over what was read, unless this broker has let go of the partition meanwhile. False if it is to be read again.
fn settle<S: Service>(
    service: &Arc<S>,
    shard: &Arc<Shard<S>>,
    term: u64,
    replayed: Result<S::Replayed, LogFault>,
) -> bool {
    let now = shard.term.lock();
    if *now != term {
        return true;
    }
    match replayed {
        Ok(replayed) => {
            service.install(shard, replayed);
            shard.load.send_replace(LoadState::Loaded);
            true
        }
        Err(error) => {
            tracing::warn!(partition = shard.index, %error, "a coordinator's partition could not be loaded, trying again");
            shard.load.send_replace(LoadState::Failing);
            false
        }
    }
}

async fn replay<S: Service>(service: &Arc<S>, shard: &Shard<S>, term: u64) -> Result<S::Replayed, LogFault> {
    let log = &service.runtime().log;
    let index = shard.index;
    let mut replayed = S::Replayed::default();
    let end = log.end(index).await?;
    let mut position = 0;
    while position < end && *shard.term.lock() == term {
        let chunk = log.read(index, position).await?;
        for batch in BatchIter::of_chunks(chunk.batches) {
            match batch {
                Ok(batch) => S::replay(index, &batch, &mut replayed),
                Err(error) => return Err(LogFault::Unavailable(error.to_string())),
            }
        }
        if chunk.next_offset > position {
            position = chunk.next_offset;
        } else if chunk.end_offset <= position {
            // The rest is not on enough replicas yet.
            sleep(WATERMARK_DELAY).await;
        } else {
            // Half a partition must not pass for the whole: the entities in the rest would start over.
            return Err(LogFault::Unavailable(format!("nothing to read at offset {position}")));
        }
    }
    Ok(replayed)
}
