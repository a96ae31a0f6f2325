//! The changes of a column's type that keep its values, or keep a change log's files readable.

use super::mirror::hash;
use levada_table_sync::{TypeKind, TypeRules};

pub(crate) const TYPE_RULES: TypeRules = TypeRules { widens, unites, conversion: |_| None };

/// The widest decimal that Parquet's readers and Iceberg support.
const MAX_PRECISION: i32 = 38;

/// Types whose values differ only in their range. A `BIGINT UNSIGNED` may be written as a decimal.
const FAMILIES: [&[&str]; 4] = [
    &[
        "TINYINT",
        "TINYINT UNSIGNED",
        "SMALLINT",
        "SMALLINT UNSIGNED",
        "MEDIUMINT",
        "MEDIUMINT UNSIGNED",
        "INT",
        "INT UNSIGNED",
        "BIGINT",
    ],
    &["FLOAT", "DOUBLE"],
    &["CHAR", "VARCHAR", "TINYTEXT", "TEXT", "MEDIUMTEXT", "LONGTEXT", "ENUM"],
    &["BINARY", "VARBINARY", "TINYBLOB", "BLOB", "MEDIUMBLOB", "LONGBLOB"],
];

/// Types of which each holds all values of the earlier ones.
const SERIES: [&[&str]; 3] = [
    &["VARCHAR", "TEXT", "MEDIUMTEXT", "LONGTEXT"],
    &["VARBINARY", "BLOB", "MEDIUMBLOB", "LONGBLOB"],
    &["SMALLINT", "MEDIUMINT", "INT", "BIGINT"],
];

/// The positions of two types among `names`, if both are there.
fn ranks(names: &[&str], old: TypeKind, new: TypeKind) -> Option<(usize, usize)> {
    let rank = |(id, _): TypeKind| names.iter().position(|name| u64::from(hash(name)) == id);
    rank(old).zip(rank(new))
}

fn widens(old: TypeKind, new: TypeKind) -> bool {
    SERIES.into_iter().filter_map(|series| ranks(series, old, new)).any(|(old, new)| old < new)
}

fn unites(old: TypeKind, new: TypeKind) -> bool {
    let are_among = |names: &[&str]| ranks(names, old, new).is_some();
    if !are_among(&["DECIMAL"]) {
        return FAMILIES.into_iter().any(are_among);
    }

    // The modifier has the precision and the scale in a byte each.
    let scale = |(_, modifier): TypeKind| (modifier / 256 <= MAX_PRECISION).then_some(modifier % 256);
    scale(old).is_some() && scale(old) == scale(new)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(name: &str, modifier: i32) -> TypeKind {
        (hash(name).into(), modifier)
    }

    #[test]
    fn only_a_type_that_holds_all_values_is_wider() {
        for (narrow, wide) in [("VARCHAR", "TEXT"), ("INT", "BIGINT")] {
            assert!(widens(of(narrow, 0), of(wide, 0)), "{narrow}");
            assert!(!widens(of(wide, 0), of(narrow, 0)), "{wide}");
        }
        assert!(!widens(of("INT", 0), of("BIGINT UNSIGNED", 0)));
        assert!(!widens(of("VARCHAR", 0), of("BLOB", 0)));
    }

    #[test]
    fn only_another_range_keeps_the_files_readable() {
        let decimal = |precision: i32, scale: i32| of("DECIMAL", precision * 256 + scale);

        assert!(unites(of("INT", 0), of("BIGINT", 0)));
        assert!(unites(of("VARCHAR", 0), of("TEXT", 0)));
        assert!(unites(decimal(10, 2), decimal(38, 2)));

        assert!(!unites(of("INT", 0), of("VARCHAR", 0)));
        assert!(!unites(of("BIGINT", 0), of("BIGINT UNSIGNED", 0)));
        assert!(!unites(decimal(10, 2), decimal(10, 3)));
        assert!(!unites(decimal(10, 2), decimal(65, 2)));
    }
}
