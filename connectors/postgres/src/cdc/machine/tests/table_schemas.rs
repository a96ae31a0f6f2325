//! Schema changes. A record in the topic `p` announces a table schema.

use super::{
    server::{A, B, KEYLESS, LABELLED, Write, put},
    world::{NO_DATA, World},
};
use crate::error::Error;

const ANNOUNCED: (&str, &str) = ("include.schema.changes", "true");

/// A row, an added column, and another row.
fn alter_between_rows(world: &mut World) {
    world.server.run(A, [put(2, 0)]);
    world.server.run(A, [Write::AddColumn]);
    world.server.run(A, [put(3, 0)]);
}

/// A stream that has delivered the first row of table `a`.
fn after_first_row(keys: &[(&str, &str)]) -> World {
    let mut world = World::streaming(keys, 0);
    world.server.fill(A, 1);
    world.settle();
    world.commit();
    world
}

#[test]
fn a_change_while_the_task_is_stopped_is_announced_before_its_first_row_and_only_once() {
    let keys = [ANNOUNCED, ("table.include.list", "public.a")];
    let mut world = World::new(&keys);
    world.server.fill(A, 1);
    assert_eq!(world.settle(), ["p", "r a 1=0"]);
    world.restart_with(&keys);
    alter_between_rows(&mut world);
    assert_eq!(world.settle(), ["c a 2=0", "p", "c a 3=0"]);
    world.crash();
    assert_eq!(world.settle(), ["c a 2=0", "p", "c a 3=0"], "nothing of it was stored");
    world.restart_with(&keys);
    world.server.run(A, [put(4, 0)]);
    assert_eq!(world.settle(), ["c a 4=0"]);
}

#[test]
fn a_schema_stored_before_its_rows_is_not_announced_in_reverse() {
    let mut world = after_first_row(&[ANNOUNCED]);
    let before = world.runtime.stored.clone();
    alter_between_rows(&mut world);
    world.settle();
    world.commit();
    world.runtime.stored = before;
    world.crash();
    assert_eq!(world.settle(), ["c a 2=0", "c a 3=0"]);
}

#[test]
fn a_rejected_change_stops_the_stream_after_earlier_rows_until_it_is_accepted() {
    for (policy, waits) in [("fail", false), ("pause", true)] {
        let policy = ("schema.change.policy", policy);
        let mut world = after_first_row(&[policy]);
        alter_between_rows(&mut world);
        let Err(Error::SchemaChange { text, pauses }) = world.try_settle() else { panic!("no refusal") };
        assert_eq!((world.texts(1), pauses), (vec!["c a 2=0".to_owned()], waits));
        world.restart_with(&[NO_DATA, policy]);
        assert_eq!(world.try_settle().unwrap_err().to_string(), text, "a restart accepts nothing");
        let print = text.split("schema.change.accepted=").nth(1).unwrap().split(',').next().unwrap();
        world.restart_with(&[NO_DATA, policy, ("schema.change.accepted", print)]);
        assert_eq!(world.settle(), ["c a 3=0"]);
        world.server.run(A, [Write::AddColumn]);
        world.server.run(A, [put(4, 0)]);
        let next = world.try_settle().unwrap_err().to_string();
        let listed = next.split("schema.change.accepted=").nth(1).unwrap().split(", or all").next().unwrap();
        assert!(listed.starts_with(&format!("{print},")), "the next change is another, and the list grows: {next}");
    }
}

#[test]
fn a_harmless_change_passes_a_policy_for_breaking_ones() {
    let mut world =
        after_first_row(&[("schema.change.policy", "fail"), ("schema.change.policy.breaking.only", "true")]);
    alter_between_rows(&mut world);
    assert_eq!(world.settle(), ["c a 2=0", "c a 3=0"]);
}

#[test]
fn the_catalog_is_read_once_the_transaction_is_visible_or_after_a_timeout() {
    let mut world = World::streaming(&[], 0);
    let pending = world.server.pending(A, [put(1, 0)]);
    for _ in 0..100 {
        world.step().unwrap();
    }
    assert!(world.runtime.events.is_empty());
    world.server.reveal(pending);
    assert_eq!((world.settle().len(), world.runtime.warnings.len()), (1, 0));
    world.server.pending(B, [put(1, 0)]);
    assert_eq!((world.settle().len(), world.warned("do not see it after 10 seconds")), (1, 1));
}

#[test]
fn a_new_label_is_in_the_schema_of_its_first_row() {
    let mut world = World::streaming(&[("table.include.list", "public.labelled")], 0);
    world.server.run(LABELLED, [put(1, 0)]);
    world.settle();
    world.server.last_label = 1;
    // The catalog does not have the label 7, as if it had been renamed since.
    world.server.run(LABELLED, [put(2, 1), put(3, 7)]);
    assert_eq!(world.settle(), ["c labelled 2=1", "c labelled 3=7"]);
    let allowed = |place: usize| {
        let row = &world.runtime.events[place].record.value_schema.as_ref().unwrap().field("after").unwrap().1.schema;
        row.field("v").unwrap().1.schema.parameters["allowed"].clone()
    };
    assert_eq!([allowed(0), allowed(1)], ["0", "0,1"]);
}

#[test]
fn rows_that_come_under_a_partition_s_name_are_those_of_the_captured_table_above_it() {
    let mut world = World::new(&[NO_DATA, ("table.include.list", "public.a")]);
    world.server.partition = Some((B, A));
    world.settle();
    world.server.fill(KEYLESS, 1);
    world.server.fill(B, 1);
    assert_eq!(world.settle(), ["c a 1=0"]);
}
