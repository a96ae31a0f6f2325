//! Applies committed changes to this node's image, and keeps snapshots of it.
//!
//! The image is kept in memory. After a restart it is loaded from the last snapshot, and Raft applies the later entries
//! again.

use std::io::{self, Cursor};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use levada_env::{Disk, Env};
use openraft::storage::RaftStateMachine;
use openraft::{
    Entry, EntryPayload, ErrorSubject, ErrorVerb, LogId, OptionalSend, RaftSnapshotBuilder, SnapshotMeta, StorageError,
    StoredMembership,
};
use parking_lot::Mutex;
use tokio::sync::watch;
use uuid::Uuid;

use super::entries::{Change, Member, NodeId, Outcome, Snapshot, Types, on_disk};
use super::frames::{self, Found};
use super::snapshot::StoredImage;
use crate::ImageListener;
use crate::image::MetadataImage;
use crate::record::MetadataRecord;

/// One start of this node. Until it is registered in the metadata, the node does not resume the leaderships of an
/// earlier start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Start {
    /// The node's broker id.
    pub broker_id: i32,
    /// Identifies this start.
    pub incarnation: Uuid,
}

impl Start {
    /// The image that this incarnation may act on: without the node's leaderships, until it has registered.
    fn view(self, image: &Arc<MetadataImage>) -> Arc<MetadataImage> {
        let registered = image.brokers.get(&self.broker_id).map(|broker| broker.incarnation);
        if registered == Some(self.incarnation) {
            image.clone()
        } else {
            Arc::new(image.without_leader(self.broker_id))
        }
    }
}

/// The image and its listeners, shared with [`super::RaftQuorum`].
pub(super) struct Applied {
    /// The image as committed.
    pub committed: ArcSwap<MetadataImage>,
    /// The image as this node may act on it.
    pub image: ArcSwap<MetadataImage>,
    start: Option<Start>,
    pub listeners: Mutex<Vec<Arc<dyn ImageListener>>>,
    /// Offset of the image, once its listeners have seen it.
    pub offset: watch::Sender<i64>,
}

impl Applied {
    pub(super) fn new(image: MetadataImage, start: Option<Start>) -> Arc<Self> {
        let offset = watch::Sender::new(image.offset);
        let committed = Arc::new(image);
        let image = start.map_or_else(|| committed.clone(), |start| start.view(&committed));
        let (committed, image) = (ArcSwap::new(committed), ArcSwap::new(image));
        Arc::new(Self { committed, image, start, listeners: Mutex::default(), offset })
    }

    fn show(&self, committed: Arc<MetadataImage>) {
        self.committed.store(committed.clone());
        let old = self.image.load_full();
        if committed.offset == old.offset {
            return;
        }
        let new = self.start.map_or_else(|| committed.clone(), |start| start.view(&committed));
        self.image.store(new.clone());
        let listeners = self.listeners.lock().clone();
        for listener in listeners {
            listener.on_image(&old, &new);
        }
        self.offset.send_replace(new.offset);
    }
}

/// The Raft state machine.
pub(super) struct StateMachine {
    env: Env,
    path: Arc<PathBuf>,
    applied: Arc<Applied>,
    last: Option<LogId<NodeId>>,
    membership: StoredMembership<NodeId, Member>,
}

fn failed(verb: ErrorVerb) -> impl FnOnce(io::Error) -> StorageError<NodeId> {
    move |error| StorageError::from_io_error(ErrorSubject::Snapshot(None), verb, error)
}

fn invalid(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

fn read(disk: &dyn Disk, path: &Path) -> io::Result<Option<Snapshot>> {
    let bytes = match disk.read_file(path, u64::MAX) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    parse(&bytes).map(Some)
}

fn parse(bytes: &[u8]) -> io::Result<Snapshot> {
    match frames::take(bytes)? {
        Found::Piece(snapshot, _) => Ok(snapshot),
        _ => Err(io::Error::new(io::ErrorKind::InvalidData, "the metadata snapshot is damaged")),
    }
}

impl StateMachine {
    /// Loads the directory's last snapshot, or starts from `first` if there is none. The first member thereby keeps the
    /// metadata that it had as a standalone node.
    pub(super) async fn open(env: &Env, dir: &Path, first: MetadataImage, start: Option<Start>) -> io::Result<Self> {
        let path = dir.join("snapshot");
        let of = path.clone();
        let snapshot = on_disk(env, move |disk| read(disk, &of)).await?;
        let (image, last, membership) = match snapshot {
            Some(snapshot) => {
                (snapshot.image.image().map_err(invalid)?, snapshot.meta.last_log_id, snapshot.meta.last_membership)
            }
            None => (first, None, StoredMembership::default()),
        };
        Ok(Self { env: env.clone(), path: Arc::new(path), applied: Applied::new(image, start), last, membership })
    }

    pub(super) fn applied(&self) -> Arc<Applied> {
        self.applied.clone()
    }

    fn apply_one(&mut self, entry: Entry<Types>) -> io::Result<Outcome> {
        self.last = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Blank => Ok(Outcome::Nothing),
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(entry.log_id), membership);
                Ok(Outcome::Nothing)
            }
            EntryPayload::Normal(change) => self.change(change),
        }
    }

    fn change(&self, change: Change) -> io::Result<Outcome> {
        let old = self.applied.committed.load_full();
        let new = match change {
            Change::Import(image) => image.image().map_err(invalid)?,
            Change::Records { based_on, .. } if based_on != old.offset => return Ok(Outcome::Conflict),
            Change::Records { records, .. } => {
                let records: Result<Vec<_>, _> = records.into_iter().map(MetadataRecord::decode).collect();
                old.apply(&records.map_err(invalid)?)
            }
        };
        let offset = new.offset;
        self.applied.show(Arc::new(new));
        Ok(Outcome::Applied(offset))
    }
}

/// Writes a snapshot of one image.
pub(super) struct SnapshotWriter {
    env: Env,
    path: Arc<PathBuf>,
    image: Arc<MetadataImage>,
    meta: SnapshotMeta<NodeId, Member>,
}

impl RaftSnapshotBuilder<Types> for SnapshotWriter {
    async fn build_snapshot(&mut self) -> Result<openraft::Snapshot<Types>, StorageError<NodeId>> {
        let (image, meta, path) = (self.image.clone(), self.meta.clone(), self.path.clone());
        let written = on_disk(&self.env, move |disk| {
            let mut bytes = Vec::new();
            frames::put(&mut bytes, &Snapshot { meta, image: StoredImage::of(&image) })?;
            disk.write_file_atomic(&path, &bytes)?;
            Ok(bytes)
        });
        let bytes = written.await.map_err(failed(ErrorVerb::Write))?;
        Ok(openraft::Snapshot { meta: self.meta.clone(), snapshot: Box::new(Cursor::new(bytes)) })
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotBuilder = SnapshotWriter;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogId<NodeId>>, StoredMembership<NodeId, Member>), StorageError<NodeId>> {
        Ok((self.last, self.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Outcome>, StorageError<NodeId>>
    where
        I: IntoIterator<Item = Entry<Types>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let apply = |entry: Entry<Types>| {
            let id = entry.log_id;
            self.apply_one(entry)
                .map_err(|error| StorageError::from_io_error(ErrorSubject::Apply(id), ErrorVerb::Write, error))
        };
        entries.into_iter().map(apply).collect()
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotWriter {
        let id = self.last.map_or_else(|| "first".to_owned(), |last| format!("{}-{}", last.leader_id, last.index));
        let meta = SnapshotMeta { last_log_id: self.last, last_membership: self.membership.clone(), snapshot_id: id };
        SnapshotWriter {
            env: self.env.clone(),
            path: self.path.clone(),
            image: self.applied.committed.load_full(),
            meta,
        }
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Cursor<Vec<u8>>>, StorageError<NodeId>> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<NodeId, Member>,
        snapshot: Box<Cursor<Vec<u8>>>,
    ) -> Result<(), StorageError<NodeId>> {
        let (bytes, path) = (snapshot.into_inner(), self.path.clone());
        let image = parse(&bytes).and_then(|snapshot| snapshot.image.image().map_err(invalid));
        let image = image.map_err(failed(ErrorVerb::Read))?;
        let written = on_disk(&self.env, move |disk| disk.write_file_atomic(&path, &bytes));
        written.await.map_err(failed(ErrorVerb::Write))?;
        (self.last, self.membership) = (meta.last_log_id, meta.last_membership.clone());
        self.applied.show(Arc::new(image));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<openraft::Snapshot<Types>>, StorageError<NodeId>> {
        let path = self.path.clone();
        let found = on_disk(&self.env, move |disk| {
            if !disk.exists(&path) {
                return Ok(None);
            }
            let bytes = disk.read_file(&path, u64::MAX)?;
            Ok(Some((parse(&bytes)?.meta, bytes)))
        });
        let found = found.await.map_err(failed(ErrorVerb::Read))?;
        Ok(found.map(|(meta, bytes)| openraft::Snapshot { meta, snapshot: Box::new(Cursor::new(bytes)) }))
    }
}
