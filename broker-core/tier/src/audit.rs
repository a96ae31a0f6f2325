//! Compares a leader's manifest with the store, and uploads again what the store has lost (invariant 13).

use levada_env::Instant;
use levada_env::time::Duration;

use crate::error::TierError;
use crate::manifest::Manifest;
use crate::object::ObjectEntry;
use crate::remote_log::RemoteLog;
use crate::upload::{Leader, upload_object};

/// The time between two audits that find nothing.
const INTERVAL: Duration = Duration::from_secs(6 * 3600);
/// The same while objects are set aside, so that their report ends soon after the operator has removed them.
const SET_ASIDE_INTERVAL: Duration = Duration::from_secs(300);
/// The objects that are uploaded again for one manifest.
const REPLACEMENTS: usize = 32;

/// The audits of one leadership.
#[derive(Debug, Default)]
pub(crate) struct Audit {
    /// When the last one ended, if it has found nothing.
    passed_at: Option<Instant>,
}

impl Audit {
    /// Checks the committed manifest `current` if that is due, and repairs its successor. Returns whether `next` must be
    /// committed. Fails if an object is lost, and none can be replaced.
    pub(crate) async fn run(
        &mut self,
        remote: &RemoteLog,
        leader: &dyn Leader,
        current: &Manifest,
        next: &mut Manifest,
    ) -> Result<bool, TierError> {
        let interval = if current.set_aside().is_empty() { INTERVAL } else { SET_ASIDE_INTERVAL };
        if !remote.take_audit_request() && self.passed_at.is_some_and(|at| at.elapsed() < interval) {
            return Ok(false);
        }
        self.passed_at = None;
        let archive = remote.archive();
        let is_stored = match archive.newest(None).await {
            Ok(stored) if stored.number < current.number => false,
            Ok(stored) if *stored == *current => true,
            Ok(_) => return Err(TierError::Conflict),
            Err(error) if error.is_loss() => false,
            Err(error) => return Err(error),
        };
        let lost = archive.missing(next.objects().copied().collect()).await?;
        let removed = archive.unlisted(next.set_aside().to_vec(), |_, _| true).await?;
        if is_stored && lost.is_empty() && removed.is_empty() {
            self.passed_at = Some(Instant::now());
            return Ok(false);
        }
        // A directory that has lost its mount lacks the objects too.
        archive.bucket.check_used().await?;
        next.forget(&removed);
        if !is_stored {
            next.open_pages();
        }
        let (log, start) = (&remote.log, next.log_start_offset());
        let on_disk = log.local_start_offset()..=log.last_stable_offset(log.high_watermark());
        let mut replaceable = lost.clone();
        replaceable.retain(|it| on_disk.contains(&it.start_offset.max(start)) && on_disk.contains(&it.end_offset));
        let mut has_changed = !is_stored || !removed.is_empty();
        for object in replaceable.iter().take(REPLACEMENTS) {
            match replace(remote, leader, object, next).await {
                Ok(()) => has_changed = true,
                Err(_) if has_changed => break,
                Err(error) => return Err(error),
            }
        }
        if has_changed { Ok(true) } else { archive.check_none_lost(&lost).map(|()| true) }
    }
}

async fn replace(
    remote: &RemoteLog,
    leader: &dyn Leader,
    lost: &ObjectEntry,
    next: &mut Manifest,
) -> Result<(), TierError> {
    let (mut objects, mut from) = (Vec::new(), lost.start_offset.max(next.log_start_offset()));
    while from < lost.end_offset {
        let object = upload_object(remote, leader, from..lost.end_offset, next.number).await?;
        from = object.end_offset;
        objects.push(object);
    }
    let (partition, key) = (remote.log.topic_partition(), lost.key(&remote.archive().keys));
    tracing::warn!(%partition, key, "the store has lost an object; its records were uploaded again");
    next.replace(lost, objects);
    Ok(())
}
