//! The changes of a column's type after which readers still unite a change log's earlier files with its later ones.

use super::mirror::hash;
use levada_table_sync::Column;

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

/// See [`levada_table_sync::UnitesTypes`].
pub(crate) fn unites_types(old: &Column, new: &Column) -> bool {
    let are_among = |names: &[&str]| {
        [old, new].iter().all(|column| names.iter().any(|name| u64::from(hash(name)) == column.type_id))
    };
    if !are_among(&["DECIMAL"]) {
        return FAMILIES.into_iter().any(are_among);
    }

    // The modifier has the precision and the scale in a byte each.
    let scale = |column: &Column| (column.type_modifier / 256 <= MAX_PRECISION).then_some(column.type_modifier % 256);
    scale(old).is_some() && scale(old) == scale(new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_range_keeps_the_files_readable() {
        let of = |name: &str, type_modifier| Column { type_id: hash(name).into(), type_modifier, ..Column::default() };
        let decimal = |precision: i32, scale: i32| of("DECIMAL", precision * 256 + scale);

        assert!(unites_types(&of("INT", 0), &of("BIGINT", 0)));
        assert!(unites_types(&of("VARCHAR", 0), &of("TEXT", 0)));
        assert!(unites_types(&decimal(10, 2), &decimal(38, 2)));

        assert!(!unites_types(&of("INT", 0), &of("VARCHAR", 0)));
        assert!(!unites_types(&of("BIGINT", 0), &of("BIGINT UNSIGNED", 0)));
        assert!(!unites_types(&decimal(10, 2), &decimal(10, 3)));
        assert!(!unites_types(&decimal(10, 2), &decimal(65, 2)));
    }
}
