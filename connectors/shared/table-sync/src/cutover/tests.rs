//! Tests of the comparison.

use super::*;

fn name(name: &str) -> Name {
    Name("s".to_owned(), name.to_owned())
}

fn sequence(own: &str, table: &str) -> Sequence {
    let columns = vec![(name(table), "id".to_owned())];
    Sequence { name: name(own), columns, increment: 1, range: (1, 100), ..Sequence::default() }
}

fn compared(source: Vec<Sequence>, target: Vec<Sequence>, value: i128) -> Comparison {
    let positions = source.iter().map(|own| (own.name.clone(), Position { value, is_used: true })).collect();
    let [source, target] = [source, target].map(|sequences| Inventory {
        tables: vec![name("t"), name("excluded")],
        sequences,
        ..Inventory::default()
    });
    compare(&source, &Activity { positions, ..Activity::default() }, &target, &["s.t".to_owned()].into())
}

#[test]
fn a_sequence_follows_its_column_and_those_of_other_tables_only_advance() {
    let source = vec![sequence("a", "t"), sequence("c", "excluded")];
    let result = compared(source, vec![sequence("a", "excluded"), sequence("b", "t"), sequence("c", "excluded")], 7);
    let position = Position { value: 7, is_used: true };
    assert_eq!(
        result.values,
        [SequenceValue::Position(name("b"), position), SequenceValue::AtLeast(name("c"), position)]
    );
    assert_eq!(result.findings.iter().map(|finding| &*finding.object).collect::<Vec<_>>(), ["s.excluded", "s.a"]);
}

#[test]
fn a_sequence_without_a_counterpart_is_set_past_its_column() {
    let result = compared(Vec::new(), vec![sequence("a", "t")], 0);
    assert_eq!(result.values, [SequenceValue::PastColumn(name("a"), (name("t"), "id".to_owned()))]);
}

#[test]
fn a_value_outside_the_range_is_an_obstacle() {
    let obstacles = |value| compared(vec![sequence("a", "t")], vec![sequence("a", "t")], value).obstacles.len();
    assert_eq!([0, 100, 101].map(obstacles), [1, 0, 1]);
}

fn object(kind: ObjectKind, id: &str, definition: &str) -> Object {
    Object {
        kind,
        id: id.to_owned(),
        name: id.to_owned(),
        signature: id.to_owned(),
        definition: definition.to_owned(),
        create: Some(format!("create {id};")),
        drop: Some(format!("drop {id};")),
        ..Object::default()
    }
}

/// The statements for two inventories in which `outer` needs `inner`.
fn script(source: Vec<Object>, target: Vec<Object>) -> Vec<String> {
    let dependencies = vec![("outer".to_owned(), "inner".to_owned())];
    let source = Inventory { objects: source, dependencies: dependencies.clone(), ..Inventory::default() };
    let target = Inventory { objects: target, dependencies, ..Inventory::default() };

    let result = compare(&source, &Activity::default(), &target, &[].into());
    result.findings.into_iter().filter_map(|finding| finding.sql).collect()
}

#[test]
fn what_depends_on_a_replaced_object_is_recreated_unless_it_has_data() {
    let objects = |inner, has_data| {
        let outer = Object { is_risky_to_drop: has_data, ..object(ObjectKind::Function, "outer", "") };
        vec![outer, object(ObjectKind::View, "inner", inner)]
    };

    let recreated = ["drop outer;", "drop inner; create inner;", "create outer;"];
    assert_eq!(script(objects("new", false), objects("old", false)), recreated);
    assert_eq!(script(objects("new", true), objects("old", true)), ["-- drop inner; create inner;"]);
}

#[test]
fn a_line_break_in_a_name_does_not_end_a_comment() {
    let view = Object { is_risky_to_drop: true, ..object(ObjectKind::View, "a\nb\rc", "") };
    assert_eq!(script(Vec::new(), vec![view]), ["-- drop a\n-- b\r-- c;"]);
}
