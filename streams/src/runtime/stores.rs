//! Opens the stores of a task, and the one database on disk that they share.

use super::{assign::TaskId, instance::InstanceState};
use crate::{
    store::{ByteStore, MemoryStore, StateStore, StoreError},
    task::StoreSlot,
    topology::StoreId,
};
use std::{cell::RefCell, collections::BTreeSet, sync::Arc};

impl InstanceState {
    /// Tasks that this instance has state of, on disk or as a standby replica.
    pub(super) fn stored_tasks(&self) -> BTreeSet<TaskId> {
        let names = self.disk.as_ref().and_then(|disk| disk.names().ok()).unwrap_or_default();
        let mut tasks = self.standbys.tasks();
        tasks.extend(names.iter().filter_map(|name| TaskId::parse(name.split_once('.')?.0)));
        tasks
    }

    /// The changelog topic of a store.
    pub(super) fn changelog(&self, store: StoreId) -> Arc<str> {
        self.config.internal_topic(&format!("{}-changelog", self.topology.stores[store].name)).into()
    }

    /// Opens the stores of a task with the state on disk.
    pub(super) fn open_stores(&self, task: TaskId) -> Result<Vec<StoreSlot>, StoreError> {
        let own = &self.topology.sub_topologies[task.0].stores;
        let mut slots = Vec::with_capacity(self.topology.stores.len());
        for (id, spec) in self.topology.stores.iter().enumerate() {
            if let Some(Some(global)) = self.globals.get(id) {
                slots.push(StoreSlot::Global(global.clone()));
                continue;
            }
            if !spec.active || !own.contains(&id) {
                slots.push(StoreSlot::Absent);
                continue;
            }
            let bytes: Box<dyn ByteStore> = match &self.disk {
                Some(disk) if spec.is_on_disk(self.config.is_persistent) => {
                    let changelog = self.changelog_ids.get(&id).copied().unwrap_or_default();
                    Box::new(disk.store(&format!("{task}.{}", spec.name), changelog)?)
                }
                _ => Box::new(MemoryStore::default()),
            };
            let mut store = StateStore::open(id, spec.clone(), bytes)?;
            if self.watermarks.timing.stores.iter().any(|(timed, _)| *timed == id) {
                // Nothing expires until the task has a watermark.
                store.set_watermark(-1);
            }
            slots.push(StoreSlot::Own(Box::new(RefCell::new(store))));
        }
        Ok(slots)
    }
}
