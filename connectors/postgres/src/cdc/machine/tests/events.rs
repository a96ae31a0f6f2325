//! Which events the stream sends: logical messages, and operations that are skipped.

use super::{
    server::{A, Write, put},
    world::{NO_DATA, ONE_BY_ONE, World},
};

const MESSAGE: &str = "p.message";
const BOUNDARY: &str = "p.transaction";

#[test]
fn a_message_comes_with_its_transaction_or_at_once_unless_its_prefix_is_excluded() {
    let keys = [("provide.transaction.metadata", "true"), ("message.prefix.exclude.list", "secret.*")];
    let mut world = World::streaming(&keys, 0);
    let open = world.server.begin();
    for write in [put(1, 0), Write::Message("note"), Write::Message("secret.a")] {
        world.server.write(open, A, write);
    }
    world.server.message("secret.b");
    world.server.message("note");
    assert_eq!(world.settle(), [MESSAGE]);
    world.server.finish_all();
    assert_eq!(world.settle(), [BOUNDARY, "c a 1=0", MESSAGE, BOUNDARY]);
}

#[test]
fn a_restart_after_a_message_repeats_and_skips_nothing() {
    let keys = [NO_DATA, ONE_BY_ONE];
    let all = [MESSAGE, MESSAGE, "c a 1=0", MESSAGE, MESSAGE, "c a 2=0", MESSAGE, "c a 3=0"];
    for cut in 1..=all.len() {
        let mut world = World::streaming(&keys, 0);
        world.server.message("alone");
        let xid = world.server.begin();
        for write in [Write::Message("first"), put(1, 0), Write::Message("a"), Write::Message("b"), put(2, 0)] {
            world.server.write(xid, A, write);
        }
        world.server.finish_all();
        world.server.message("alone");
        world.server.run(A, [put(3, 0)]);
        world.take(cut);
        world.restart_with(&keys);
        world.settle();
        assert_eq!(world.texts(0), all, "cut behind {cut}");
    }
}

#[test]
fn skipped_operations_apply_to_the_emitted_events() {
    let keys = [("skipped.operations", "u,t"), ("column.propagate.source.type", ".*")];
    let mut world = World::streaming(&keys, 0);
    for write in [put(1, 1), put(1, 2), Write::Move { from: 1, id: 9, v: 2 }, Write::Truncate] {
        world.server.run(A, [write]);
    }
    assert_eq!(world.settle(), ["c a 1=1", "d a 1", "c a 9=2"], "a changed key is a deletion and a new row");
    let record = &world.runtime.events[0].record;
    let row = &record.value_schema.as_ref().unwrap().field("after").unwrap().1.schema;
    let parameters = &row.field("v").unwrap().1.schema.parameters;
    assert_eq!(parameters["__debezium.source.column.type"], "INT4");
    assert_eq!(parameters["__debezium.source.column.length"], "10");
    assert!(record.key_schema.as_ref().unwrap().fields[0].schema.parameters.is_empty(), "keys stay without");
}
