//! Deletes the objects of a partition that no manifest will list again.
//!
//! That is decided from a committed manifest and the number in each key (see [`crate::keys`]), never from a clock. The
//! delay only lets reads in flight complete.

use std::collections::{BTreeMap, BTreeSet};

use levada_env::Instant;
use levada_env::time::Duration;

use crate::archive::Archive;
use crate::error::TierError;
use crate::keys::Name;
use crate::log_start;
use crate::manifest::Manifest;

/// The time between two listings of all objects, which find the writes that took effect late.
const SWEEP_INTERVAL: Duration = Duration::from_secs(6 * 3600);
/// A superseded manifest stays at least this long, so that a listing which is not atomic still finds one.
const MIN_MANIFEST_DELAY: Duration = Duration::from_secs(30);
/// The keys that wait for their deletion. The next listing finds further ones.
const MAX_WAITING: usize = 10_000;
/// The deletions between two uploads.
const DELETIONS: usize = 100;

/// The garbage of one leadership.
#[derive(Debug)]
pub(crate) struct Garbage {
    /// The keys, with the time from which each may be deleted.
    waiting: BTreeMap<String, Instant>,
    sweep_at: Instant,
    /// The offset that [`log_start`] is known to have.
    stored_start: Option<i64>,
}

impl Garbage {
    pub(crate) fn new() -> Self {
        Self { waiting: BTreeMap::new(), sweep_at: Instant::now(), stored_start: None }
    }

    /// Notes that there may be garbage that only a listing finds.
    pub(crate) fn suspect(&mut self) {
        self.sweep_at = Instant::now();
    }

    fn add(&mut self, key: String, delay: Duration) {
        if self.waiting.len() < MAX_WAITING {
            self.waiting.entry(key).or_insert_with(|| Instant::now() + delay);
        } else {
            self.suspect();
        }
    }

    /// Notes what the commit of `new` has made obsolete.
    pub(crate) fn superseded(&mut self, archive: &Archive, old: &Manifest, new: &Manifest, delay: Duration) {
        if old.number > 0 {
            self.add(archive.keys.manifest(old.number), delay.max(MIN_MANIFEST_DELAY));
        }
        if archive.bucket.has_checkpoints {
            return;
        }
        if new.set_aside() != old.set_aside() {
            return self.suspect();
        }
        for object in old.objects().take_while(|object| object.end_offset <= new.log_start_offset()) {
            self.add(object.key(&archive.keys), delay);
        }
        let first_kept = new.pages().first().map(|page| page.name);
        for page in old.pages().iter().take_while(|page| Some(page.name) != first_kept) {
            self.add(archive.keys.page(page.name), delay);
        }
    }

    /// Deletes what is due. `manifest` is a committed one. Returns whether more is due.
    pub(crate) async fn collect(
        &mut self,
        archive: &Archive,
        manifest: &Manifest,
        delay: Duration,
    ) -> Result<bool, TierError> {
        let start = manifest.log_start_offset();
        if self.stored_start != Some(start) || (start > 0 && self.sweep_at <= Instant::now()) {
            for key in log_start::write(archive, start).await? {
                self.add(key, delay.max(MIN_MANIFEST_DELAY));
            }
            self.stored_start = Some(start);
        }
        if self.sweep_at <= Instant::now() && self.waiting.len() < MAX_WAITING / 2 {
            self.sweep_at = Instant::now() + SWEEP_INTERVAL;
            self.sweep(archive, manifest, delay).await.inspect_err(|_| self.suspect())?;
        }
        if !archive.bucket.may_delete() {
            return Ok(false);
        }
        let now = Instant::now();
        let due: Vec<String> =
            self.waiting.iter().filter(|(_, at)| **at <= now).map(|(key, _)| key.clone()).take(DELETIONS).collect();
        for key in &due {
            archive.bucket.delete(key).await?;
            self.waiting.remove(key);
        }
        Ok(due.len() == DELETIONS)
    }

    async fn sweep(&mut self, archive: &Archive, manifest: &Manifest, delay: Duration) -> Result<(), TierError> {
        if !archive.bucket.has_checkpoints {
            let is_garbage = garbage_of(manifest);
            let visit_data = |key: String| {
                if is_garbage(&key) {
                    self.add(key, delay);
                }
            };
            archive.bucket.list(&archive.keys.data(), visit_data).await?;
        }
        let visit_manifest = |key: String| {
            if archive.keys.manifest_number(&key).is_some_and(|number| number < manifest.number) {
                self.add(key, delay.max(MIN_MANIFEST_DELAY));
            }
        };
        archive.bucket.list(&archive.keys.manifests(), visit_manifest).await
    }
}

/// Whether a key is that of an object or a page which neither `manifest` nor a successor lists.
pub(crate) fn garbage_of(manifest: &Manifest) -> impl Fn(&str) -> bool {
    let mut listed: BTreeSet<Name> = manifest.objects().chain(manifest.set_aside()).map(|it| it.name).collect();
    listed.extend(manifest.pages().iter().map(|page| page.name));
    move |key| Name::in_key(key).is_some_and(|name| name.manifest <= manifest.number && !listed.contains(&name))
}
