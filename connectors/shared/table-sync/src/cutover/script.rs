//! Gives each difference its statements, in an order in which the target accepts them. Pure.
//!
//! No statement uses `CASCADE`. One that destroys data becomes a comment, and so does every one that would fail
//! without it.

use super::{
    findings::{CHANGED, EXTRA, Finding, MISNAMED, MISSING, RECREATE, rename_sql},
    graph::{Graph, reachable},
    inventory::{Object, ObjectKind},
    matching::{Counterpart, Matching},
    sides::Sides,
};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

const RISKY: &str = "its statement can destroy or expose data";
const LATE: &str = "the sink cannot skip it, so add it only once the writers have stopped and the mirror has caught up";

/// The findings in the order of their statements.
#[derive(Default)]
pub(super) struct Script {
    pub removals: Vec<Finding>,
    /// They follow the removals.
    pub additions: Vec<Finding>,
}

pub(super) fn write(sides: &Sides<'_>, matching: &Matching) -> Script {
    let mut writer = Writer {
        sides,
        matching,
        source_graph: Graph::of(sides.source),
        origins: matching.counterparts.iter().filter_map(|(own, other)| Some((other.index()?, *own))).collect(),
        withheld: BTreeMap::new(),
        removed: BTreeSet::new(),
        script: Script::default(),
    };

    let mut wanted: Vec<_> = matching.counterparts.keys().copied().collect();
    wanted.sort_by_key(|own| sides.source.objects[*own].kind);
    let mut wanted = reachable(&writer.source_graph.needs, wanted);
    wanted.retain(|own| matching.counterparts.contains_key(own));

    // Withholding one change can keep an object that is in the way of another.
    while writer.withhold_impossible(&wanted) {}

    writer.remove_extras();
    for own in wanted {
        writer.correct(own);
    }
    writer.script
}

/// `own` is always the index of an object of the source, and `other` that of one of the target.
struct Writer<'a> {
    sides: &'a Sides<'a>,
    matching: &'a Matching,
    source_graph: Graph,
    /// The source's object for each of the target's.
    origins: BTreeMap<usize, usize>,
    /// The source's objects that the script cannot give the target, each with the reason.
    withheld: BTreeMap<usize, String>,
    /// The target's objects that the removals drop.
    removed: BTreeSet<usize>,
    script: Script,
}

impl<'a> Writer<'a> {
    fn source(&self, own: usize) -> &'a Object {
        &self.sides.source.objects[own]
    }

    fn target(&self, other: usize) -> &'a Object {
        &self.sides.target.objects[other]
    }

    /// The statement that changes an object in place, which keeps its grants and what depends on it.
    fn alteration(&self, own: usize, other: usize) -> Option<&'a String> {
        let object = self.source(own);
        if object.interface.starts_with(&self.target(other).interface) { object.alter.as_ref() } else { None }
    }

    /// The statements for an object whose counterpart is not among the removals.
    fn statements(&self, own: usize, counterpart: Counterpart) -> Option<String> {
        if !self.sides.has_statements {
            return None;
        }

        let object = self.source(own);
        let create = object.create.as_ref();
        match counterpart {
            Counterpart::Missing => create.cloned(),
            Counterpart::Changed(other) => match self.alteration(own, other) {
                Some(alteration) => Some(alteration.clone()),
                None => Some(format!("{} {}", self.target(other).drop.as_ref()?, create?)),
            },
            Counterpart::StandIn(other) if object.is_unique => {
                Some(format!("{} {}", create?, self.target(other).drop.as_ref()?))
            }
            Counterpart::Equal(other) | Counterpart::StandIn(other) => {
                Some(rename_sql(self.target(other).rename.as_ref()?, &object.name))
            }
        }
    }

    /// The objects that have to be dropped, in this order, before an object of the target is changed.
    fn in_the_way(&self, own: usize, other: usize) -> Vec<usize> {
        use ObjectKind::{Column, Function, Policy, Rule, Trigger, View};

        let users = &self.matching.target_graph.users;
        let mut direct = users[other].clone();
        if self.source(own).kind == Column {
            // The server rebuilds indexes and constraints, unless they were written for the old type.
            let is_equal = |user: &usize| {
                self.origins
                    .get(user)
                    .is_some_and(|own| !matches!(self.matching.counterparts[own], Counterpart::Changed(_)))
            };
            direct.retain(|user| {
                let object = self.target(*user);
                matches!(object.kind, Function | Policy | Rule | Trigger | View) || !is_equal(user)
            });
        } else if self.alteration(own, other).is_some() {
            direct.clear();
        }
        reachable(users, direct)
    }

    /// Why these objects cannot all be dropped: one has data, is not the mirror's concern, or cannot be created again.
    fn obstacle_among(&self, others: &[usize]) -> Option<String> {
        let is_removable = |other: usize| {
            let object = self.target(other);
            let is_dispensable = match self.origins.get(&other) {
                Some(own) => self.obstacle_to_creating(*own).is_none() && !self.withheld.contains_key(own),
                None => self.matching.extras.contains(&other) || object.is_sinks_index(),
            };
            is_dispensable && object.drop.is_some() && !object.is_risky_to_drop
        };

        let kept = self.target(others.iter().copied().find(|other| !is_removable(*other))?);
        Some(format!("{} {} depends on it", kept.kind.name(), kept.path()))
    }

    fn obstacle_to_creating(&self, own: usize) -> Option<String> {
        let object = self.source(own);
        if !self.sides.has_statements || object.create.is_none() || object.is_risky_to_create {
            return Some(RISKY.to_owned());
        }
        self.unmet_need(own)
    }

    fn unmet_need(&self, own: usize) -> Option<String> {
        let is_absent = |needed: usize| {
            let table = self.source(needed).table.as_ref();
            table.is_some_and(|table| {
                !self.sides.copies.contains_key(table) && !self.sides.target.tables.contains(table)
            })
        };

        let mut needs = self.source_graph.needs[own].iter().copied();
        let needed = self.source(needs.find(|needed| self.withheld.contains_key(needed) || is_absent(*needed))?);
        Some(format!("it needs {} {}", needed.kind.name(), needed.path()))
    }

    /// Withholds the changes that cannot run, and returns whether it has found any.
    fn withhold_impossible(&mut self, wanted: &[usize]) -> bool {
        let before = self.withheld.len();
        for &own in wanted {
            let obstacle = match self.matching.counterparts[&own] {
                Counterpart::Equal(_) => None,
                Counterpart::Missing | Counterpart::StandIn(_) => self.obstacle_to_creating(own),
                Counterpart::Changed(other) => {
                    let of_itself = if self.sides.has_statements && self.alteration(own, other).is_some() {
                        self.unmet_need(own)
                    } else if self.target(other).is_risky_to_drop || self.target(other).drop.is_none() {
                        Some(RISKY.to_owned())
                    } else {
                        self.obstacle_to_creating(own)
                    };
                    of_itself.or_else(|| self.obstacle_among(&self.in_the_way(own, other)))
                }
            };

            if let Some(reason) = obstacle {
                self.withheld.entry(own).or_insert(reason);
            }
        }
        self.withheld.len() > before
    }

    /// Drops what only the target has, and what is in the way of a change.
    fn remove_extras(&mut self) {
        let matching = self.matching;
        let users = &matching.target_graph.users;
        let mut extras: Vec<_> = matching.extras.iter().copied().collect();
        extras.sort_by_key(|other| Reverse(self.target(*other).kind));

        for other in reachable(users, extras).into_iter().filter(|other| matching.extras.contains(other)) {
            let object = self.target(other);
            let with_users = reachable(users, [other]);
            let obstacle =
                if object.is_risky_to_drop { Some(RISKY.to_owned()) } else { self.obstacle_among(&with_users) };
            match obstacle {
                Some(reason) => {
                    self.script.removals.push(Finding::new(object, EXTRA, object.drop.clone()).withheld(&reason));
                }
                None => self.remove(&with_users, object),
            }
        }

        for (&own, counterpart) in &matching.counterparts {
            let Counterpart::Changed(other) = *counterpart else { continue };
            if !self.withheld.contains_key(&own) {
                self.remove(&self.in_the_way(own, other), self.target(other));
            }
        }
    }

    fn remove(&mut self, others: &[usize], cause: &Object) {
        for &other in others {
            if !self.removed.insert(other) {
                continue;
            }

            let object = self.target(other);
            let message = if self.matching.extras.contains(&other) {
                EXTRA.to_owned()
            } else {
                format!("it has to be dropped, because it depends on {} {}", cause.kind.name(), cause.path())
            };
            self.script.removals.push(Finding::new(object, message, object.drop.clone()));
        }
    }

    /// Adds the finding for an object of the source, unless the target has it after the removals.
    fn correct(&mut self, own: usize) {
        let object = self.source(own);
        let mut counterpart = self.matching.counterparts[&own];
        let message = match counterpart {
            _ if counterpart.index().is_some_and(|other| self.removed.contains(&other)) => {
                counterpart = Counterpart::Missing;
                "it has to be created again"
            }
            Counterpart::Equal(other) if self.sides.has_statements && self.target(other).name != object.name => {
                MISNAMED
            }
            Counterpart::Equal(_) => return,
            Counterpart::Changed(_) => CHANGED,
            Counterpart::StandIn(_) if !object.is_unique => "the sink has built it under another name",
            Counterpart::StandIn(_) | Counterpart::Missing => MISSING,
        };

        let affects_sink = object.table.is_some() && self.sides.target.lacks_replica_role;
        let message = match object.kind {
            ObjectKind::ForeignKey | ObjectKind::Rule | ObjectKind::Trigger if affects_sink => {
                format!("{message}; {LATE}")
            }
            ObjectKind::Partitioning if !object.is_of_partition => format!("{message}; {RECREATE}"),
            _ => message.to_owned(),
        };

        let finding = Finding::new(object, message, self.statements(own, counterpart));
        self.script.additions.push(match self.withheld.get(&own) {
            Some(reason) => finding.withheld(reason),
            None => finding,
        });
    }
}
