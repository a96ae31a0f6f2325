//! Stores the changed integers of an offset's delta without their names (ADR 29). Pure.
//!
//! A position has a few numbers under several long names, and every commit changes them. Each number becomes one array:
//! how much it exceeds the greatest value that its members have in the base, and then the index of each member among the
//! base's sorted names. So `[176,2,3]` gives the third and the fourth member a value that has grown by 176.

use levada_connector_api::OffsetMap;
use serde_json::Value;
use std::collections::BTreeMap;

/// Removes the integers whose names the `base` has from `changed`, and returns their stored form.
pub(super) fn pack(changed: &mut OffsetMap, base: &OffsetMap) -> Value {
    let names = sorted_names(base);

    let mut members = BTreeMap::<i64, Vec<usize>>::new();
    for (index, name) in names.iter().enumerate() {
        if let Some(number) = changed.get(*name).and_then(Value::as_i64) {
            changed.shift_remove(*name);
            members.entry(number).or_default().push(index);
        }
    }

    let stored = |(number, indexes): (i64, Vec<usize>)| -> Value {
        let growth = number.wrapping_sub(greatest(base, indexes.iter().map(|index| names[*index])));
        std::iter::once(Value::from(growth)).chain(indexes.into_iter().map(Value::from)).collect()
    };
    members.into_iter().map(stored).collect()
}

/// The members that [`pack`] has removed. `None` if `stored` is not its result for this `base`.
pub(super) fn unpack(stored: &Value, base: &OffsetMap) -> Option<OffsetMap> {
    let names = sorted_names(base);
    let name_at = |index: &Value| names.get(usize::try_from(index.as_u64()?).ok()?).copied();

    let mut members = OffsetMap::new();
    for entry in stored.as_array()? {
        let (growth, indexes) = entry.as_array()?.split_first()?;
        let own: Vec<_> = indexes.iter().map(name_at).collect::<Option<_>>()?;

        let number = growth.as_i64()?.wrapping_add(greatest(base, own.iter().copied()));
        members.extend(own.into_iter().map(|name| (name.to_owned(), number.into())));
    }
    Some(members)
}

/// The order of a stored base's members is not defined.
fn sorted_names(base: &OffsetMap) -> Vec<&str> {
    let mut names: Vec<_> = base.keys().map(String::as_str).collect();
    names.sort_unstable();
    names
}

fn greatest<'a>(base: &OffsetMap, names: impl Iterator<Item = &'a str>) -> i64 {
    names.filter_map(|name| base.get(name)?.as_i64()).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn map(value: &Value) -> OffsetMap {
        value.as_object().unwrap().clone()
    }

    #[test]
    fn equal_numbers_share_an_entry_and_other_members_stay() {
        let base = map(&json!({ "lsn": 100, "commit": 90, "tx": null, "low": 1, "type": "a" }));
        let numbers = json!({ "lsn": 276, "commit": 276, "tx": 7, "low": i64::MIN });

        let mut changed = map(&numbers);
        changed.extend(map(&json!({ "type": "b", "new": 1 })));
        let stored = pack(&mut changed, &base);

        assert_eq!(stored, json!([[i64::MAX, 1], [7, 3], [176, 0, 2]]));
        assert_eq!(changed, map(&json!({ "type": "b", "new": 1 })));
        assert_eq!(unpack(&stored, &base), Some(map(&numbers)));
        assert_eq!(unpack(&json!([[1, 5]]), &base), None);
    }
}
