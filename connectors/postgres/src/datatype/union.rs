//! The changes of a column's type after which readers still unite a change log's earlier files with its later ones.

use levada_table_sync::Column;
use tokio_postgres::types::Type;

/// The widest decimal that Parquet's readers and Iceberg support.
const MAX_PRECISION: i32 = 38;

/// Types whose values differ only in their range.
#[derive(PartialEq, Eq)]
enum Family {
    Integer,
    Float,
    Text,
    Decimal { scale: i32 },
}

fn family(column: &Column) -> Option<Family> {
    match Type::from_oid(column.type_id.try_into().ok()?)? {
        Type::INT2 | Type::INT4 | Type::INT8 => Some(Family::Integer),
        Type::FLOAT4 | Type::FLOAT8 => Some(Family::Float),
        Type::TEXT | Type::VARCHAR | Type::BPCHAR => Some(Family::Text),
        Type::NUMERIC => {
            // The modifier is -1, or 4 more than the precision and the scale in 16 bits each.
            let arguments = column.type_modifier.saturating_sub(4);
            (1..=MAX_PRECISION).contains(&(arguments >> 16)).then_some(Family::Decimal { scale: arguments & 0xffff })
        }
        _ => None,
    }
}

/// See [`levada_table_sync::UnitesTypes`].
pub(crate) fn unites_types(old: &Column, new: &Column) -> bool {
    family(old).is_some_and(|old| Some(old) == family(new))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_range_keeps_the_files_readable() {
        let plain = |of: Type| Column { type_id: of.oid().into(), type_modifier: -1, ..Column::default() };
        let numeric = |precision: i32, scale: i32| Column {
            type_modifier: (precision << 16) + scale + 4,
            ..plain(Type::NUMERIC)
        };

        assert!(unites_types(&plain(Type::INT4), &plain(Type::INT8)));
        assert!(unites_types(&plain(Type::TEXT), &plain(Type::VARCHAR)));
        assert!(unites_types(&numeric(10, 2), &numeric(38, 2)));

        assert!(!unites_types(&plain(Type::INT4), &plain(Type::TEXT)));
        assert!(!unites_types(&plain(Type::DATE), &plain(Type::TIMESTAMP)));
        assert!(!unites_types(&numeric(10, 2), &numeric(10, 3)));
        assert!(!unites_types(&numeric(10, 2), &numeric(39, 2)));
        assert!(!unites_types(&numeric(10, 0), &plain(Type::NUMERIC)));
    }
}
