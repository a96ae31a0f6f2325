//! The pure assignment of tasks to the threads of all instances.
//!
//! The assignment is sticky as long as the threads stay equally loaded. A task that must move goes to an instance that
//! has its state on disk, or else to the least loaded thread.

use std::collections::{BTreeMap, BTreeSet};

/// Sub-topology and partition number: `0_3`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub(crate) struct TaskId(pub usize, pub i32);

impl std::fmt::Display for TaskId {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{}_{}", self.0, self.1)
    }
}

impl TaskId {
    /// Parses an id such as `0_3`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (group, partition) = text.split_once('_')?;
        Some(Self(group.parse().ok()?, partition.parse().ok()?))
    }
}

/// The subscription data that a thread sends when it joins.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct Member {
    /// The instance that it belongs to.
    #[serde(default)]
    pub instance: u64,
    /// Tasks that it has run until now.
    pub running: BTreeSet<TaskId>,
    /// Tasks whose state its instance has on disk.
    pub stored: BTreeSet<TaskId>,
    /// Its instance's `application.server`.
    #[serde(default)]
    pub server: Option<String>,
}

/// Returns the tasks of each member.
pub(crate) fn assign(
    tasks: &BTreeSet<TaskId>,
    members: &BTreeMap<String, Member>,
) -> BTreeMap<String, BTreeSet<TaskId>> {
    let mut assigned: BTreeMap<String, BTreeSet<TaskId>> =
        members.keys().map(|member| (member.clone(), BTreeSet::new())).collect();
    if members.is_empty() {
        return assigned;
    }
    let (each, mut extra) = (tasks.len() / members.len(), tasks.len() % members.len());
    let mut left = tasks.clone();
    for (name, member) in members {
        let Some(own) = assigned.get_mut(name) else { continue };
        for task in &member.running {
            let has_room = own.len() < each || (own.len() == each && extra > 0);
            if !has_room || !left.remove(task) {
                continue;
            }
            extra -= usize::from(own.len() == each);
            own.insert(*task);
        }
    }
    for has_state in [true, false] {
        for task in left.clone() {
            let fits =
                |name: &String| !has_state || members.get(name).is_some_and(|member| member.stored.contains(&task));
            let least = assigned.iter_mut().filter(|(name, _)| fits(name)).min_by_key(|(_, own)| own.len());
            let Some((_, own)) = least else { continue };
            if own.len() < each || (own.len() == each && extra > 0) {
                extra -= usize::from(own.len() == each);
                own.insert(task);
                left.remove(&task);
            }
        }
    }
    assigned
}

/// Returns the standby replicas of each member. Each task gets `replicas` standbys, on instances that run neither the
/// task nor another standby of it. Instances with the task's state on disk are preferred, and then the least loaded
/// ones. With too few instances there are fewer standbys.
pub(crate) fn assign_standbys(
    tasks: &BTreeSet<TaskId>,
    members: &BTreeMap<String, Member>,
    active: &BTreeMap<String, BTreeSet<TaskId>>,
    replicas: usize,
) -> BTreeMap<String, BTreeSet<TaskId>> {
    let mut assigned: BTreeMap<String, BTreeSet<TaskId>> = BTreeMap::new();
    for task in tasks {
        let mut taken: BTreeSet<u64> = members
            .iter()
            .filter(|(name, _)| active.get(*name).is_some_and(|tasks| tasks.contains(task)))
            .map(|(_, member)| member.instance)
            .collect();
        for _ in 0..replicas {
            let free = members.iter().filter(|(_, member)| !taken.contains(&member.instance));
            let load = |name: &String| assigned.get(name).map_or(0, BTreeSet::len);
            let best = free.min_by_key(|(name, member)| (!member.stored.contains(task), load(name)));
            let Some((name, member)) = best else { break };
            taken.insert(member.instance);
            assigned.entry(name.clone()).or_default().insert(*task);
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tasks(count: i32) -> BTreeSet<TaskId> {
        (0..count).map(|partition| TaskId(0, partition)).collect()
    }

    fn member(running: &[i32], stored: &[i32]) -> Member {
        let set = |partitions: &[i32]| partitions.iter().map(|partition| TaskId(0, *partition)).collect();
        Member { instance: 0, running: set(running), stored: set(stored), server: None }
    }

    fn show(assigned: &BTreeMap<String, BTreeSet<TaskId>>) -> String {
        let own = |tasks: &BTreeSet<TaskId>| tasks.iter().map(|task| task.1.to_string()).collect::<String>();
        assigned.iter().map(|(name, tasks)| format!("{name}:{}", own(tasks))).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn every_task_runs_once_and_the_load_is_even() {
        for count in 0..12 {
            for size in 1..5 {
                let members = (0..size).map(|n| (n.to_string(), member(&[0, 1, 2, 3, 4, 5], &[1, 7]))).collect();
                let assigned = assign(&tasks(count), &members);
                let all: Vec<_> = assigned.values().flatten().copied().collect();
                assert_eq!((all.len(), all.into_iter().collect::<BTreeSet<_>>()), (count as usize, tasks(count)));
                let loads: Vec<_> = assigned.values().map(BTreeSet::len).collect();
                assert!(loads.iter().max().unwrap() - loads.iter().min().unwrap() <= 1, "{loads:?}");
            }
        }
    }

    #[test]
    fn tasks_stay_where_they_are() {
        let mut members =
            BTreeMap::from([("a".to_owned(), member(&[3, 4, 5], &[])), ("b".to_owned(), member(&[0, 1, 2], &[]))]);
        assert_eq!(show(&assign(&tasks(6), &members)), "a:345 b:012");
        members.insert("c".to_owned(), member(&[], &[1]));
        assert_eq!(show(&assign(&tasks(6), &members)), "a:34 b:01 c:25");
    }

    #[test]
    fn tasks_return_to_their_state() {
        let members = BTreeMap::from([("a".to_owned(), member(&[], &[1, 3])), ("b".to_owned(), member(&[], &[0, 2]))]);
        assert_eq!(show(&assign(&tasks(4), &members)), "a:13 b:02");
        assert_eq!(TaskId::parse(&TaskId(2, 13).to_string()), Some(TaskId(2, 13)));
    }

    #[test]
    fn standbys_are_on_other_instances_and_stay_where_their_state_is() {
        let on = |instance, stored: &[i32]| Member { instance, ..member(&[], stored) };
        // Two threads of one instance, and one of another.
        let members =
            BTreeMap::from([("a".to_owned(), on(1, &[])), ("b".to_owned(), on(1, &[1])), ("c".to_owned(), on(2, &[]))]);
        let active = assign(&tasks(3), &members);
        assert_eq!(show(&active), "a:0 b:1 c:2");
        assert_eq!(show(&assign_standbys(&tasks(3), &members, &active, 1)), "a:2 c:01");
        assert_eq!(show(&assign_standbys(&tasks(3), &members, &active, 5)), "a:2 c:01");
        let members =
            BTreeMap::from([("a".to_owned(), on(1, &[])), ("b".to_owned(), on(2, &[])), ("c".to_owned(), on(3, &[0]))]);
        let active = BTreeMap::from([("a".to_owned(), tasks(1))]);
        assert_eq!(show(&assign_standbys(&tasks(1), &members, &active, 1)), "c:0");
    }
}
