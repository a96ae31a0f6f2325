//! The dependencies between the objects of one inventory. An object is its index in [`Inventory::objects`].

use super::inventory::Inventory;
use std::collections::{BTreeSet, HashMap};

pub(super) struct Graph {
    /// For each object, those that it depends on.
    pub needs: Vec<Vec<usize>>,
    /// For each object, those that depend on it.
    pub users: Vec<Vec<usize>>,
}

impl Graph {
    pub(super) fn of(inventory: &Inventory) -> Self {
        let indexes: HashMap<_, usize> = inventory.objects.iter().map(|object| &object.id).zip(0..).collect();
        let mut needs = vec![Vec::new(); inventory.objects.len()];
        let mut users = needs.clone();

        for (user, needed) in &inventory.dependencies {
            if let Some((&user, &needed)) = indexes.get(user).zip(indexes.get(needed)) {
                needs[user].push(needed);
                users[needed].push(user);
            }
        }
        Self { needs, users }
    }
}

/// The `roots` and everything that `edges` lead to, each after those that it leads to. A cycle is cut where it closes.
pub(super) fn reachable(edges: &[Vec<usize>], roots: impl IntoIterator<Item = usize>) -> Vec<usize> {
    let mut seen = BTreeSet::new();
    let mut ordered = Vec::new();

    for root in roots {
        if !seen.insert(root) {
            continue;
        }

        let mut path = vec![(root, edges[root].iter())];
        while let Some((current, rest)) = path.last_mut() {
            if let Some(&next) = rest.find(|next| seen.insert(**next)) {
                path.push((next, edges[next].iter()));
            } else {
                ordered.push(*current);
                path.pop();
            }
        }
    }
    ordered
}
