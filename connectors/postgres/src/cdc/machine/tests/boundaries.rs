//! With `consistency=transaction`, a change log marks only the places at which its topics give the tables' rows.

use super::{
    server::{A, B, put},
    world::{CHANGES, ONE_BY_ONE, World},
};
use std::collections::BTreeMap;

const CONSISTENCY: (&str, &str) = ("consistency", "transaction");

/// Sets row 1 of both tables in one transaction.
fn write_both(world: &mut World, value: i32) {
    let xid = world.server.begin();
    world.server.write(xid, A, put(1, value));
    world.server.write(xid, B, put(1, value));
    world.server.finish_all();
}

/// Checks each boundary that names no table, and returns the value at the last one.
fn check(world: &mut World, rows_of_a: usize) -> i32 {
    for _ in 0..5 {
        world.settle();
    }

    let mut last = None;
    for (count, checkpoints) in &world.runtime.uncommitted {
        let boundary = checkpoints.iter().find(|checkpoint| checkpoint.partition.contains_key("levada_boundary"));
        if boundary.is_none_or(|boundary| boundary.offset["unsettled"] != serde_json::json!({})) {
            continue;
        }

        let mut rows = BTreeMap::new();
        for (table, operation, id, value) in
            world.runtime.events[..*count].iter().filter_map(|event| event.row.as_ref())
        {
            if *operation == 't' {
                rows.retain(|(own, _), _| *own != table.as_str());
            } else {
                rows.insert((table.as_str(), *id), *value);
            }
        }

        assert_eq!(rows.len(), rows_of_a + 1, "after {count} of {:?}", world.texts(0));
        assert_eq!(rows[&("a", 1)], rows[&("b", 1)], "after {count} of {:?}", world.texts(0));
        last = Some(rows[&("a", 1)]);
    }
    last.unwrap()
}

fn world() -> World {
    let mut world =
        World::new(&[&CHANGES[..], &[CONSISTENCY, ONE_BY_ONE, ("signal.poll.interval.ms", "100")]].concat());
    world.server.fill(A, 9);
    world.server.fill(B, 1);
    world
}

#[test]
fn a_table_is_named_from_its_request_to_the_end_of_its_load() {
    let mut world = world();
    for value in 1..=3 {
        world.take(2);
        write_both(&mut world, value);
    }
    assert_eq!(check(&mut world, 9), 3);

    world.resync("a");
    for value in 4..=6 {
        world.take(2);
        write_both(&mut world, value);
    }
    assert_eq!(check(&mut world, 9), 6);
}

#[test]
fn no_boundary_is_marked_while_a_blocking_snapshot_is_ahead_of_the_stream() {
    for restarts in [false, true] {
        let keys = [&CHANGES[..], &[CONSISTENCY, ONE_BY_ONE]].concat();
        let mut world = world();
        check(&mut world, 9);

        world.server.request_snapshot("blocking", "a");
        (1..=3).for_each(|value| write_both(&mut world, value));
        assert!(world.take(9).contains(&"r a 1=3".to_owned()));
        if restarts {
            world.restart_with(&keys);
        }

        assert_eq!(check(&mut world, 9), 3);
    }
}

#[test]
fn a_key_that_is_added_behind_a_blocking_snapshot_waits_for_the_stream() {
    let mut world = World::new(&[&CHANGES[..], &[ONE_BY_ONE, ("signal.poll.interval.ms", "100")]].concat());
    world.server.fill(A, 9);
    world.server.fill(B, 1);
    for _ in 0..5 {
        world.settle();
    }

    world.server.request_snapshot("blocking", "a");
    (1..=3).for_each(|value| write_both(&mut world, value));
    assert!(world.take(9).contains(&"r a 1=3".to_owned()));
    world.restart_with(&[&CHANGES[..], &[CONSISTENCY, ONE_BY_ONE]].concat());

    assert_eq!(check(&mut world, 9), 3);
}
