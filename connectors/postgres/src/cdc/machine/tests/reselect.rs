//! Values that events lack. The server sends null for an added column, and the reselect query finds a string.

use super::{
    server::{A, B, Write, put},
    world::{NO_DATA, World},
};
use crate::error::Error;
use levada_connector_api::Value;

const PROCESSOR: [(&str, &str); 2] =
    [("post.processors", "again"), ("again.type", "io.debezium.processors.reselect.ReselectColumnsPostProcessor")];

fn with_added_columns(keys: &[(&str, &str)]) -> World {
    let mut world = World::streaming(&[&PROCESSOR, keys].concat(), 0);
    world.server.run(A, [Write::AddColumn]);
    world.server.run(B, [Write::AddColumn]);
    world.settle();
    world.commit();
    world
}

/// The added column of each event's row; empty where it is null or the event has no row.
fn added(world: &World) -> Vec<String> {
    let of = |value: &Value| {
        let Value::Struct(envelope) = value else { return None };
        let Value::Struct(after) = &envelope.values[1] else { return None };
        let Value::String(text) = &after.values[2] else { return None };
        Some(text.to_string())
    };
    world.runtime.events.iter().map(|event| of(&event.record.value).unwrap_or_default()).collect()
}

#[test]
fn each_row_gets_its_own_value_unless_it_is_gone_or_its_column_is_excluded() {
    let mut world = with_added_columns(&[("again.reselect.columns.exclude.list", "public.b:c0")]);
    world.server.fill(A, 2);
    world.server.fill(B, 1);
    world.server.run(A, [put(3, 0), Write::Delete(2)]);
    assert_eq!(world.settle(), ["c a 1=0", "c a 2=0", "c b 1=0", "c a 3=0", "d a 2"]);
    assert_eq!(added(&world), ["1", "", "", "3", ""]);
}

#[test]
fn large_values_are_delivered_early_in_order_and_the_offset_follows_the_last() {
    let mut world = with_added_columns(&[]);
    world.setup.added_text = "x".repeat(1 << 20);
    for id in 1..=3 {
        world.server.run(A, [put(id, 0)]);
    }
    world.server.fill(B, 12);
    world.take(1);
    assert!(world.runtime.events.len() < 15 && world.runtime.uncommitted.is_empty());
    world.settle();
    let ids: Vec<i32> = added(&world).iter().map(|text| text[1 << 20..].parse().unwrap()).collect();
    assert_eq!(ids, (1..=3).chain(1..=12).collect::<Vec<_>>());
    assert_eq!(world.runtime.uncommitted[0].0, 15);
}

#[test]
fn a_rejection_is_handled_as_configured_and_a_broken_connection_loses_no_value() {
    let after = |mode, error| {
        let mut world = with_added_columns(&[NO_DATA, ("again.reselect.error.handling.mode", mode)]);
        world.setup.reselect_errors.push_back(error);
        world.server.fill(A, 1);
        let has_failed = world.try_settle().is_err();
        world.settle();
        (has_failed, world.warned("permission denied"), added(&world).join(","))
    };
    let rejection = || Error::server("values can't be read anew", "42501", "permission denied");
    assert_eq!(after("warn", rejection()), (false, 1, String::new()));
    assert_eq!(after("fail", rejection()), (true, 0, "1".to_owned()));
    assert_eq!(after("warn", Error::Broken(std::io::ErrorKind::BrokenPipe.into())), (true, 0, "1".to_owned()));
}
