//! Compares a scan of `plugin.path` with the plugins in use. Decides which files the next registry uses, which changes
//! are reported, and which connectors are affected. Pure.

use super::{Registry, bundle::Bundle, unavailable::Failed};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

const KEPT: &str = "Its connectors were not restarted, but they cannot start again until the file is fixed";
const IN_DAEMON: &str =
    "a library that is loaded into the daemon (plugin.placement=dylib) cannot be unloaded; restart the node";

/// The change that a reload found in one library or Java plugin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The file or directory.
    pub path: PathBuf,
    /// What happened.
    pub kind: ChangeKind,
    /// The classes that it has, or had.
    pub classes: Vec<String>,
    /// Why the change has no effect.
    pub reason: Option<String>,
}

/// What happened to a library or Java plugin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    /// The file is new.
    Added,
    /// The file's new version is used.
    Replaced,
    /// The file was removed.
    Removed,
    /// The new file cannot be used.
    Failed,
    /// It was replaced or removed, but the daemon has loaded the old version and needs a restart.
    RestartRequired,
}

impl ChangeKind {
    /// The name in REST responses.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Added => "added",
            Self::Replaced => "replaced",
            Self::Removed => "removed",
            Self::Failed => "failed",
            Self::RestartRequired => "restart_required",
        }
    }
}

/// The result of scanning one file.
pub(super) enum Found {
    Bundle(Arc<Bundle>),
    Failed(Failed),
}

/// The contents of the next registry.
#[derive(Default)]
pub(super) struct Plan {
    pub(super) bundles: Vec<Arc<Bundle>>,
    pub(super) failed: Vec<Failed>,
    pub(super) changes: Vec<Change>,
}

impl Plan {
    pub(super) fn new(previous: &Registry, found: Vec<Found>) -> Self {
        let mut plan = Self::default();
        let mut unseen = previous.bundles.clone();
        for found in found {
            let (origin, revision) = match &found {
                Found::Bundle(bundle) => (&bundle.artifact.origin, Some(bundle.artifact.revision)),
                Found::Failed(failed) => (&failed.origin, failed.revision),
            };
            let old = unseen.iter().position(|old| old.artifact.origin == *origin).map(|index| unseen.remove(index));
            let has_failed = previous.failed.iter().any(|known| known.origin == *origin && known.revision == revision);
            // A file without a usable class is not in use.
            match (old.filter(|old| !old.classes().is_empty() || Some(old.artifact.revision) == revision), found) {
                (Some(old), Found::Bundle(new)) if Some(old.artifact.revision) == revision => plan.unchanged(old, new),
                (Some(old), _) if Some(old.artifact.revision) == revision => plan.bundles.push(old),
                (Some(old), _) if old.is_loaded => plan.keep(old, ChangeKind::RestartRequired, IN_DAEMON.to_owned()),
                (Some(old), Found::Bundle(new)) => plan.replace(old, new),
                (Some(old), Found::Failed(failed)) => plan.keep_for(old, failed),
                (None, Found::Bundle(new)) => plan.add(new),
                (None, Found::Failed(failed)) => {
                    if !has_failed {
                        plan.report(
                            failed.path(),
                            ChangeKind::Failed,
                            failed.classes.clone(),
                            Some(failed.reason.clone()),
                        );
                    }
                    plan.failed.push(failed);
                }
            }
        }
        // Handle removed files last, so that a new file with the same classes takes precedence.
        for old in unseen.into_iter().filter(|old| !old.classes().is_empty()) {
            let unreadable = plan.failed.iter().find(|it| it.revision.is_some() && old.path().starts_with(it.path()));
            if old.is_loaded {
                plan.keep(old, ChangeKind::RestartRequired, IN_DAEMON.to_owned());
            } else if let Some(reason) = unreadable.map(|directory| format!("{}. {KEPT}", directory.reason)) {
                plan.keep(old, ChangeKind::Failed, reason);
            } else {
                plan.report(old.path(), ChangeKind::Removed, old.classes(), None);
            }
        }
        plan
    }

    /// Keeps a bundle whose files have not changed. A different JVM or Java host may still find more classes in the
    /// same jars.
    fn unchanged(&mut self, old: Arc<Bundle>, new: Arc<Bundle>) {
        if old.classes() == new.classes() { self.bundles.push(new) } else { self.replace(old, new) }
    }

    fn add(&mut self, new: Arc<Bundle>) {
        match (new.classes(), new.rejected.first()) {
            (classes, _) if !classes.is_empty() => self.report(new.path(), ChangeKind::Added, classes, None),
            (classes, Some((_, reason))) => {
                self.report(new.path(), ChangeKind::Failed, classes, Some(reason.clone()));
            }
            (_, None) => {}
        }
        self.bundles.push(new);
    }

    /// Replaces a bundle with its new version, unless that version is broken. It is broken if it has no usable class,
    /// or if a class in use has become unusable. Removing a class is allowed.
    fn replace(&mut self, old: Arc<Bundle>, new: Arc<Bundle>) {
        let (before, classes) = (old.classes(), new.classes());
        let reason = match new.rejected.iter().find(|(class, _)| before.contains(class)) {
            Some((_, reason)) => reason.clone(),
            None if classes.is_empty() => "it has no plugin".to_owned(),
            None => {
                self.report(new.path(), ChangeKind::Replaced, classes, None);
                return self.bundles.push(new);
            }
        };
        let (origin, revision) = (new.artifact.origin.clone(), Some(new.artifact.revision));
        self.keep_for(old, Failed { origin, revision, reason, classes: Vec::new() });
    }

    fn keep_for(&mut self, old: Arc<Bundle>, replacement: Failed) {
        self.keep(old, ChangeKind::Failed, format!("{}. {KEPT}", replacement.reason));
        self.failed.push(replacement);
    }

    fn keep(&mut self, old: Arc<Bundle>, kind: ChangeKind, reason: String) {
        self.report(old.path(), kind, old.classes(), Some(reason));
        self.bundles.push(old);
    }

    fn report(&mut self, path: &Path, kind: ChangeKind, classes: Vec<String>, reason: Option<String>) {
        self.changes.push(Change { path: path.to_owned(), kind, classes, reason });
    }
}
