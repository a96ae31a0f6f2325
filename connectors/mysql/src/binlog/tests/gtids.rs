//! GTID sets.

use crate::{
    binlog::{Gtid, GtidSet, gtid::Source},
    flavor::Flavor,
    reader::Reader,
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use std::collections::BTreeSet;

const A: &str = "3e11fa47-71ca-11e1-9e33-c80aa9429562";
const B: &str = "aaaaaaaa-71ca-11e1-9e33-c80aa9429562";

#[test]
fn mysql_sets_are_normalized() {
    let text = format!("{B}:7:Tag:1-2,\n{}:4-5:1-3:9-9, {B}:other:3", A.to_uppercase());
    let mut set = GtidSet::parse(Flavor::MySql, &text).unwrap();
    assert_eq!(set.to_string(), format!("{A}:1-5:9,{B}:7:other:3:tag:1-2"));
    assert_eq!(GtidSet::decode(Reader::new(&set.encode())), Ok(set.clone()));
    let subset = GtidSet::parse(Flavor::MySql, &format!("{A}:2-5,{B}:tag:2")).unwrap();
    assert!(set.contains_all(&subset) && !subset.contains_all(&set));
    assert!(!set.contains_all(&GtidSet::parse(Flavor::MySql, &format!("{A}:5-9")).unwrap()));
    set.retain_sources(|uuid| uuid == A);
    assert_eq!(set.to_string(), format!("{A}:1-5:9"));
    for wrong in [":0", ":2-1", ":1-", ":a b:1", "::1", "x:1", ":1-9223372036854775808"] {
        assert!(GtidSet::parse(Flavor::MySql, &format!("{A}{wrong}")).is_err(), "{wrong}");
    }
}

#[test]
fn a_set_contains_exactly_what_was_added() {
    let gtid = |number| Gtid::MySql { source: Source { uuid: A.parse().unwrap(), tag: String::new() }, number };
    let (mut random, mut set, mut added) = (StdRng::seed_from_u64(1), GtidSet::new(Flavor::MySql), BTreeSet::new());
    while added.len() < 100 {
        let number = random.random_range(1..=100);
        set.add(&gtid(number));
        added.insert(number);
        assert!((0..102).all(|number| set.contains(&gtid(number)) == added.contains(&number)));
    }
    assert_eq!(set.to_string(), format!("{A}:1-100"));
}

#[test]
fn mariadb_sets_compare_by_domain() {
    let set = |text| GtidSet::parse(Flavor::MariaDb, text).unwrap();
    let mut position = set("1-1-5,0-2-9,0-1-7");
    assert_eq!(position.to_string(), "0-2-9,1-1-5");
    assert!(position.contains_all(&set("0-1-9")) && !position.contains_all(&set("0-2-10")));
    assert!(!position.contains(&Gtid::MariaDb { domain: 2, server_id: 1, sequence: 1 }));
    position.merge(&set("0-3-8,1-3-6,2-1-1"));
    assert_eq!(position.to_string(), "0-2-9,1-3-6,2-1-1");
    assert!(set("").is_empty() && GtidSet::parse(Flavor::MariaDb, "0-1-2'").is_err());
}
