//! The changes of a column's type after which the database and every target still have the same values.

use const_fnv1a_hash::fnv1a_hash_str_32;

/// The OIDs of PostgreSQL's types, and the modifier of a `varchar` without a length.
const VARCHAR: u64 = 1043;
const TEXT: u64 = 25;
const UNLIMITED: i32 = -1;

/// Types of MySQL of which each holds all values of the earlier ones. A type's id is the hash of its name.
const MYSQL_SERIES: [&[&str]; 3] = [
    &["VARCHAR", "TEXT", "MEDIUMTEXT", "LONGTEXT"],
    &["VARBINARY", "BLOB", "MEDIUMBLOB", "LONGBLOB"],
    &["SMALLINT", "MEDIUMINT", "INT", "BIGINT"],
];

/// Whether the `new` type holds all values of the `old` one. Each is a type's id with its modifier. A statement can convert
/// the values nevertheless, which shows as a rewrite.
pub(crate) fn is_widened(old: (u64, i32), new: (u64, i32)) -> bool {
    match (old, new) {
        ((VARCHAR | TEXT, _), (VARCHAR | TEXT, UNLIMITED)) => true,
        ((VARCHAR, shorter), (VARCHAR, longer)) => shorter != UNLIMITED && shorter <= longer,
        _ => MYSQL_SERIES.iter().any(|series| {
            let rank = |id: u64| series.iter().position(|name| u64::from(fnv1a_hash_str_32(name)) == id);
            rank(old.0).zip(rank(new.0)).is_some_and(|(old, new)| old < new)
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_type_that_holds_all_values_is_wider() {
        let mysql = |name: &str| (u64::from(fnv1a_hash_str_32(name)), 0);

        for (narrow, wide) in [
            ((VARCHAR, 54), (VARCHAR, 64)),
            ((VARCHAR, 54), (VARCHAR, UNLIMITED)),
            ((VARCHAR, 54), (TEXT, UNLIMITED)),
            (mysql("VARCHAR"), mysql("TEXT")),
            (mysql("INT"), mysql("BIGINT")),
        ] {
            assert!(is_widened(narrow, wide), "{narrow:?}");
            assert!(!is_widened(wide, narrow), "{wide:?}");
        }
        assert!(!is_widened(mysql("INT"), mysql("BIGINT UNSIGNED")));
        assert!(!is_widened(mysql("VARCHAR"), mysql("BLOB")));
    }
}
