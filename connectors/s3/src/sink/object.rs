//! Uploads objects in parts, completes them, and compares them with existing objects.

use super::{attempts::Attempts, names::object_key};
use crate::{
    config::{ObjectSettings, StoreSettings},
    doctor,
};
use levada_connector_api::{Bytes, ConnectorError, Result};
use levada_connector_file_sink::sink::{
    Author, Catalog, ColumnStore, Conflict, Existing, MissingBucket, NameRange, Origin, Output, Overlap, Range,
    RetryPolicy, Target,
};
use levada_store::{
    Cleanup, Error, ErrorKind, ObjectInfo, OpenUpload, Result as StoreResult, Store, Upload, WriteOptions,
};
use std::{
    collections::{BTreeSet, VecDeque},
    mem,
    sync::{
        Arc, Mutex, OnceLock, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::{SystemTime, UNIX_EPOCH},
};

const START: &str = "connect-start-offset";
const START_TIME: &str = "connect-start-timestamp";
const TOPIC: &str = "connect-topic";
const END: &str = "connect-end-offset";
const AUTHOR: &str = "levada-author";
const RANGE: &str = "levada-range";

/// The maximum number of parts of an object.
const MAX_PARTS: usize = 10_000;
/// The age at which another task's upload counts as abandoned.
const STALE_MS: i64 = 600_000;
/// The number of object names whose topics a task remembers (invariant 9).
const RECENT_NAMES: usize = 1000;

/// The bucket that a task writes to.
pub(super) struct Bucket(pub Arc<BucketClient>);

pub(super) struct BucketClient {
    pub client: Arc<dyn Store>,
    pub store: StoreSettings,
    pub settings: ObjectSettings,
    pub stop: Arc<AtomicBool>,
    /// The name of an object that tests the store, if the sink may write one.
    probe: Option<String>,
    /// Whether the store is known to honour `If-None-Match`. Some accept the header and ignore it.
    honours_conditions: OnceLock<bool>,
    /// Set once the store has rejected `If-None-Match` as not implemented.
    lacks_conditional_writes: AtomicBool,
    /// Recent multipart uploads, which another task may still be using. Each is aborted once its object is complete.
    young: Mutex<Vec<OpenUpload>>,
    /// The names of the latest objects, each with its topic before any transform.
    recent_names: Mutex<VecDeque<(String, Arc<str>)>>,
    /// The names of the latest objects that were uploaded in parts.
    pub recent_uploads: Mutex<VecDeque<String>>,
}

impl Target for Bucket {
    fn begin(&self, name: String, origin: Origin) -> Box<dyn Output> {
        Box::new(Object {
            bucket: Arc::clone(&self.0),
            name: object_key(self.0.store.options.cloud(), &name),
            origin,
            upload: None,
            parts: 0,
            sent: 0,
            body: Bytes::new(),
        })
    }

    fn catalog(&self) -> Option<&dyn Catalog> {
        Some(&*self.0)
    }

    fn column_store(&self) -> Option<&dyn ColumnStore> {
        Some(&*self.0)
    }

    /// Aborts abandoned uploads, whose parts would use storage forever. Without the permission to list uploads, this is
    /// left to the bucket's lifecycle rules.
    fn clear(&self, names: &[NameRange]) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64);
        let prefixes: BTreeSet<_> = names.iter().map(NameRange::prefix).collect();

        // Usually no upload is open, which one listing shows for all partitions.
        if let Some(shared) = shared_prefix(&prefixes)
            && self.0.client.open_uploads(&Cleanup, &shared).is_ok_and(|uploads| uploads.is_empty())
        {
            return;
        }

        for prefix in prefixes {
            let uploads = match self.0.client.open_uploads(&Cleanup, &prefix) {
                Ok(uploads) => uploads,
                Err(error) => return tracing::debug!(%error, "cannot list abandoned uploads"),
            };
            for upload in uploads.into_iter().filter(|upload| names.iter().any(|names| names.holds(&upload.key))) {
                if now - upload.begun > STALE_MS {
                    self.0.remove(&upload);
                } else {
                    let mut young = self.0.young.lock().unwrap_or_else(PoisonError::into_inner);
                    young.retain(|known| known.id != upload.id && now - known.begun <= STALE_MS);
                    young.push(upload);
                }
            }
        }
    }
}

/// What all of the prefixes begin with. `None` unless there are several.
fn shared_prefix(prefixes: &BTreeSet<String>) -> Option<String> {
    let mut sorted = prefixes.iter();
    let pairs = sorted.next()?.chars().zip(sorted.next_back()?.chars());
    Some(pairs.map_while(|(first, last)| (first == last).then_some(first)).collect())
}

/// An object that is being written.
struct Object {
    bucket: Arc<BucketClient>,
    name: String,
    origin: Origin,
    upload: Option<Box<dyn Upload>>,
    /// The number of parts that the store has confirmed.
    parts: usize,
    sent: u64,
    /// The content, unless it is uploaded in parts.
    body: Bytes,
}

impl Output for Object {
    fn write(&mut self, bytes: &mut Vec<u8>, retry_policy: &RetryPolicy<'_>) -> Result<()> {
        let bucket = Arc::clone(&self.bucket);
        self.send_parts(bytes, &Attempts::new(retry_policy, &bucket.stop, &bucket.store))
            .map_err(|error| task_error(&bucket.store, error))
    }

    fn finish(mut self: Box<Self>, last: Vec<u8>, range: Range, retry_policy: &RetryPolicy<'_>) -> Result<()> {
        let bucket = Arc::clone(&self.bucket);
        if let Err(error) = self.complete(last, range, &Attempts::new(retry_policy, &bucket.stop, &bucket.store)) {
            if let Err(error) = self.abort_upload() {
                tracing::debug!(%error, key = self.name, "cannot abort the upload of a failed object; its parts remain");
            }
            return Err(task_error(&bucket.store, error));
        }
        bucket.supersede(&self.name);

        if self.upload.is_some() {
            let mut recent = bucket.recent_uploads.lock().unwrap_or_else(PoisonError::into_inner);
            recent.push_front(self.name);
            recent.truncate(RECENT_NAMES);
        }
        Ok(())
    }

    fn abort(self: Box<Self>) -> Result<()> {
        // One attempt is enough: the bucket's lifecycle rules remove any leftovers.
        self.abort_upload().map_err(|error| task_error(&self.bucket.store, error))
    }
}

impl BucketClient {
    /// Creates the client. Retries end when `stop` is set.
    pub(super) fn new(
        store: StoreSettings,
        settings: ObjectSettings,
        probe: Option<String>,
        stop: Arc<AtomicBool>,
    ) -> Result<Self> {
        Ok(Self {
            client: store.client()?,
            store,
            settings,
            stop,
            probe,
            honours_conditions: OnceLock::new(),
            lacks_conditional_writes: AtomicBool::new(false),
            young: Mutex::default(),
            recent_names: Mutex::default(),
            recent_uploads: Mutex::default(),
        })
    }

    /// How objects without records are written. They must stay readable, so they get the default storage class.
    pub(super) fn own_options(&self, only_new: bool) -> WriteOptions {
        WriteOptions { only_new, storage_class: None, ..self.settings.write.clone() }
    }

    /// Whether a conditional write is known to leave an existing object as it is.
    fn honours_conditions(&self, attempts: &Attempts<'_>) -> bool {
        if self.client.capabilities().honours_conditions {
            return true;
        }
        let Some(name) = &self.probe else { return false };

        *self.honours_conditions.get_or_init(|| {
            let put = || self.client.put(attempts, name, &Bytes::from_static(b"probe"), &[], &self.own_options(true));
            let create = || match attempts.persist(put) {
                Err(error) if error.kind() == ErrorKind::Exists => Ok(false),
                other => other.map(|()| true),
            };
            levada_store_probe::honours_conditions_blocking(create).unwrap_or(false)
        })
    }

    fn remember_name(&self, name: &str, topic: &Arc<str>) {
        let mut recent = self.recent_names.lock().unwrap_or_else(PoisonError::into_inner);
        recent.push_front((name.to_owned(), Arc::clone(topic)));
        recent.truncate(RECENT_NAMES);
    }

    /// Fails if this task has recently used the name for another topic.
    fn check_recent_names(&self, name: &str, topic: &Arc<str>) -> StoreResult<()> {
        let recent = self.recent_names.lock().unwrap_or_else(PoisonError::into_inner);
        let Some((_, other)) = recent.iter().find(|(used, other)| other != topic && used == name) else {
            return Ok(());
        };

        let conflict = Conflict::OtherTopic(other.to_string(), Arc::clone(topic));
        Err(Error::config(format!("{name} {conflict}")))
    }

    /// Aborts the uploads that a crash left for an object that is now complete.
    fn supersede(&self, name: &str) {
        let mut young = self.young.lock().unwrap_or_else(PoisonError::into_inner);
        let left: Vec<_> = young.extract_if(.., |upload| upload.key == name).collect();
        drop(young);
        for upload in &left {
            self.remove(upload);
        }
    }

    /// One attempt is enough: the bucket's lifecycle rules remove any leftovers.
    fn remove(&self, upload: &OpenUpload) {
        match self.client.abort_upload(&Cleanup, upload) {
            Ok(()) => tracing::info!(key = upload.key, "removing the parts of an incomplete upload"),
            Err(error) => tracing::debug!(%error, "cannot abort an abandoned upload"),
        }
    }
}

/// The error that fails the task. It names the key to set, if the store's error implies one.
pub(super) fn task_error(store: &StoreSettings, error: Error) -> ConnectorError {
    let lacks_bucket = error.kind() == ErrorKind::NoBucket;
    let error = doctor::explained(store, error);
    if lacks_bucket { error.caused_by(MissingBucket) } else { error }
}

impl Object {
    /// Uploads the full parts.
    fn send_parts(&mut self, bytes: &mut Vec<u8>, attempts: &Attempts<'_>) -> StoreResult<()> {
        while bytes.len() >= self.part_size() {
            // Parts have the same boundaries in every attempt.
            let rest = bytes.split_off(self.part_size());
            let part = mem::replace(bytes, rest);
            self.send(&part.into(), attempts)?;
        }
        Ok(())
    }

    fn part_size(&self) -> usize {
        let allows_unequal_parts = self.bucket.client.capabilities().allows_unequal_parts;
        self.bucket.settings.part_size * part_growth(self.parts, allows_unequal_parts)
    }

    fn send(&mut self, part: &Bytes, attempts: &Attempts<'_>) -> StoreResult<()> {
        if self.parts >= MAX_PARTS {
            return Err(Error::config(format!("{} is too large for an object; lower flush.size", self.name)));
        }

        let upload = match self.upload.take() {
            Some(upload) => upload,
            None => self.begin_upload(attempts)?,
        };
        let upload = self.upload.insert(upload);

        self.sent += part.len() as u64;
        attempts.persist(|| upload.send_part(attempts, part))?;
        self.parts += 1;
        Ok(())
    }

    fn begin_upload(&self, attempts: &Attempts<'_>) -> StoreResult<Box<dyn Upload>> {
        let BucketClient { client, settings, .. } = &*self.bucket;
        let mut options = settings.write.clone();
        if settings.range_tags {
            // The tags are set all at once later, when the object's offset range is known.
            options.tags.clear();
        }

        let metadata = self.metadata(None);
        attempts.persist(|| client.begin_upload(attempts, &self.name, &metadata, &options))
    }

    fn complete(&mut self, mut last: Vec<u8>, range: Range, attempts: &Attempts<'_>) -> StoreResult<()> {
        self.send_parts(&mut last, attempts)?;
        let last = Bytes::from(last);
        if self.upload.is_some() && !last.is_empty() {
            self.send(&last, attempts)?;
        }
        let Some(upload) = &self.upload else { return self.put(&last, range, attempts) };

        let BucketClient { client, settings, .. } = &*self.bucket;
        let complete = |options: &WriteOptions| upload.complete(attempts, options.only_new);
        let written = match self.write_once(attempts, settings.write.clone(), range, &complete) {
            // The response to an earlier attempt may have been lost.
            Err(error)
                if error.kind() == ErrorKind::UploadLost
                    && matches!(self.overlap_if_readable(attempts, range)?, Some(Overlap::Same)) =>
            {
                false
            }
            other => other?,
        };
        // The object is complete. An error here would keep its offset from ever being committed.
        if !written && let Err(error) = self.abort_upload() {
            tracing::warn!(%error, key = self.name, "cannot abort the upload of an object that already exists; its parts remain");
        }

        // A longer object that was kept has the tags of its own range.
        if settings.range_tags && (written || self.overlap_if_readable(attempts, range)? != Some(Overlap::Keep)) {
            let tags = self.tags(range);
            match attempts.persist(|| client.tag(attempts, &self.name, &tags)) {
                Err(error) if self.ignores_tagging_error(&error) => self.warn_untagged(&error),
                other => other?,
            }
        }
        Ok(())
    }

    fn put(&mut self, body: &Bytes, range: Range, attempts: &Attempts<'_>) -> StoreResult<()> {
        self.sent = body.len() as u64;
        self.body.clone_from(body);
        let BucketClient { client, settings, .. } = &*self.bucket;
        let metadata = self.metadata(Some(range));
        let put = |options: &WriteOptions| client.put(attempts, &self.name, body, &metadata, options);
        let put_with = |tags| self.write_once(attempts, WriteOptions { tags, ..settings.write.clone() }, range, &put);
        match put_with(self.tags(range)) {
            Err(error) if self.ignores_tagging_error(&error) => {
                put_with(Vec::new()).map(|_| self.warn_untagged(&error))
            }
            other => other.map(drop),
        }
    }

    /// Makes the object visible by `write`, unless an existing one has to stay (invariant 20). Returns whether it wrote.
    fn write_once(
        &self,
        attempts: &Attempts<'_>,
        mut options: WriteOptions,
        range: Range,
        write: &dyn Fn(&WriteOptions) -> StoreResult<()>,
    ) -> StoreResult<bool> {
        let BucketClient { settings, lacks_conditional_writes, .. } = &*self.bucket;
        if settings.replaces_by_key {
            return attempts.persist(|| write(&options)).map(|()| true);
        }

        self.bucket.remember_name(&self.name, &self.origin.topic);

        let stays = |overlap: Option<Overlap>| match overlap {
            Some(Overlap::Keep) => {
                tracing::warn!(key = self.name, "keeping an object that has these records and maybe later ones");
                true
            }
            Some(Overlap::Same) => settings.write.only_new,
            Some(Overlap::Replace | Overlap::Unmarked) | None => false,
        };

        options.only_new = settings.tries_condition && !lacks_conditional_writes.load(Ordering::Relaxed);
        let is_protected = options.only_new && self.bucket.honours_conditions(attempts);
        if !is_protected && stays(self.overlap_if_readable(attempts, range)?) {
            return Ok(false);
        }

        let rejection = match attempts.persist(|| write(&options)) {
            Err(error) if options.only_new && matches!(error.kind(), ErrorKind::Exists | ErrorKind::Unsupported) => {
                error
            }
            other => return other.map(|()| true),
        };
        let overlap = if rejection.kind() == ErrorKind::Exists && settings.write.only_new {
            self.overlap(attempts, range)?
        } else {
            self.overlap_if_readable(attempts, range)?
        };
        if stays(overlap) {
            return Ok(false);
        }

        options.only_new = false;
        attempts.persist(|| write(&options))?;

        // The write succeeded without the condition. That proves that the condition, and not another header, was
        // unsupported.
        if rejection.kind() == ErrorKind::Unsupported && !lacks_conditional_writes.swap(true, Ordering::Relaxed) {
            tracing::info!("the store has no conditional writes; each object is looked up before it is written");
        }
        Ok(true)
    }

    /// How an existing object of this name compares with this one.
    fn overlap(&self, attempts: &Attempts<'_>, range: Range) -> StoreResult<Option<Overlap>> {
        let BucketClient { client, settings, .. } = &*self.bucket;
        let Some(info) = attempts.persist(|| client.head(attempts, &self.name))? else { return Ok(None) };

        // Confluent's and Aiven's own connectors mark no object, and expect those after their offsets to be written
        // again. Without their offsets, such an object may be the archive of another cluster.
        let mut overlap = existing(&info).overlap(&self.origin, range, self.sent);
        if overlap == Ok(Overlap::Unmarked) && !self.origin.is_inherited && !self.begins_with(attempts, &info)? {
            overlap = Err(Conflict::OtherRecords);
        }

        match overlap {
            Ok(overlap) => Ok(Some(overlap)),
            Err(_) if settings.replaces_by_key => Ok(Some(Overlap::Replace)),
            Err(conflict) => Err(Error::config(format!("{} {conflict}", self.name))),
        }
    }

    /// Whether this object is known to begin with all bytes of the existing one.
    fn begins_with(&self, attempts: &Attempts<'_>, info: &ObjectInfo) -> StoreResult<bool> {
        if info.size > self.body.len() as u64 {
            return Ok(false);
        }

        match attempts.persist(|| self.bucket.client.read(attempts, &self.name, 0..info.size)) {
            Err(error) if matches!(error.kind(), ErrorKind::Denied(_) | ErrorKind::Forbidden | ErrorKind::Archived) => {
                Ok(false)
            }
            content => Ok(self.body.starts_with(&content?)),
        }
    }

    /// Like `overlap`, but after a denial relies on the names that this task remembers. S3 also denies access to a
    /// missing object, unless the credentials may list the bucket.
    fn overlap_if_readable(&self, attempts: &Attempts<'_>, range: Range) -> StoreResult<Option<Overlap>> {
        match self.overlap(attempts, range) {
            Err(error) if matches!(error.kind(), ErrorKind::Denied(_)) => {
                self.bucket.check_recent_names(&self.name, &self.origin.topic).map(|()| None)
            }
            other => other,
        }
    }

    fn metadata(&self, range: Option<Range>) -> Vec<(&'static str, String)> {
        let mut metadata =
            vec![(START, self.origin.start.to_string()), (START_TIME, self.origin.start_time.to_string())];
        metadata.push((TOPIC, self.origin.topic.to_string()));
        metadata.push((AUTHOR, self.origin.author.encode()));
        metadata.extend(range.map(|range| (RANGE, range.encode())));
        metadata.extend(range.map(|range| (END, (range.last + 1).to_string())));
        metadata
    }

    /// The configured tags, and those that say which records the object has.
    fn tags(&self, range: Range) -> Vec<(String, String)> {
        let mut tags = self.bucket.settings.write.tags.clone();
        if self.bucket.settings.range_tags {
            let numbers =
                [("startOffset", self.origin.start), ("endOffset", range.last), ("recordCount", range.count as i64)];
            tags.extend(numbers.map(|(name, number)| (name.to_owned(), number.to_string())));
        }
        tags
    }

    fn ignores_tagging_error(&self, error: &Error) -> bool {
        let settings = &self.bucket.settings;
        settings.range_tags && settings.ignore_tagging_errors && error.is_rejection()
    }

    fn warn_untagged(&self, error: &Error) {
        tracing::warn!(%error, key = self.name, "the object has no tags; s3.object.behavior.on.tagging.error=fail fails the task instead");
    }

    fn abort_upload(&self) -> StoreResult<()> {
        match &self.upload {
            Some(upload) => upload.abort(&Cleanup),
            None => Ok(()),
        }
    }
}

/// What an object's metadata says about its records.
pub(super) fn existing(info: &ObjectInfo) -> Existing {
    let text = |name: &str| info.metadata.get(name).map(String::as_str);
    let number = |name: &str| text(name)?.parse::<i64>().ok();
    let of_earlier_release = number(END).map(|end| Range { last: end.saturating_sub(1), ..Range::default() });

    Existing {
        topic: text(TOPIC).map(str::to_owned),
        start_time: number(START_TIME),
        author: text(AUTHOR).and_then(Author::decode),
        range: text(RANGE).and_then(Range::decode).or(of_earlier_release),
        size: info.size,
    }
}

/// The size of the next part after `sent` parts, as a multiple of the configured size. Later parts are larger, so that
/// large objects stay within the limit on the number of parts. Some stores other than AWS require equal parts, so for
/// them parts grow only near that limit.
fn part_growth(sent: usize, allows_unequal_parts: bool) -> usize {
    match sent {
        _ if allows_unequal_parts => 1 + sent / 1000,
        ..9000 => 1,
        _ => 10,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_stores_get_equal_parts_for_as_long_as_possible() {
        assert_eq!([0, 1000, 8999, 9000].map(|sent| part_growth(sent, false)), [1, 1, 1, 10]);
        assert_eq!([0, 1000, 8999, 9000].map(|sent| part_growth(sent, true)), [1, 2, 9, 10]);
    }
}
