//! The changes of a column's type that keep its values, or keep a change log's files readable.

use levada_table_sync::{Conversion, TypeKind, TypeRules};
use tokio_postgres::types::Type;

pub(crate) const TYPE_RULES: TypeRules = TypeRules { widens, unites, conversion };

/// The widest decimal that Parquet's readers and Iceberg support.
const MAX_PRECISION: i32 = 38;
/// The modifier of a type without a length or a precision.
const UNLIMITED: i32 = -1;

/// Types whose values differ only in their range.
#[derive(PartialEq, Eq)]
enum Family {
    Integer,
    Float,
    Text,
    Address,
    Decimal {
        scale: i32,
        is_text: bool,
    },
    /// A type whose length or precision leaves its values as they are written.
    Sized(u64),
}

fn built_in(id: u64) -> Option<Type> {
    Type::from_oid(id.try_into().ok()?)
}

fn family((id, modifier): TypeKind) -> Option<Family> {
    match built_in(id)? {
        Type::INT2 | Type::INT4 | Type::INT8 => Some(Family::Integer),
        Type::FLOAT4 | Type::FLOAT8 => Some(Family::Float),
        Type::TEXT | Type::VARCHAR | Type::BPCHAR => Some(Family::Text),
        Type::INET | Type::CIDR => Some(Family::Address),
        Type::TIMESTAMP
        | Type::TIMESTAMPTZ
        | Type::TIME
        | Type::TIMETZ
        | Type::INTERVAL
        | Type::VARBIT
        | Type::VARCHAR_ARRAY => Some(Family::Sized(id)),
        Type::NUMERIC if modifier != UNLIMITED => {
            // The modifier is 4 more than the precision and the scale in 16 bits each.
            let arguments = modifier.saturating_sub(4);
            Some(Family::Decimal { scale: arguments & 0xffff, is_text: arguments >> 16 > MAX_PRECISION })
        }
        _ => None,
    }
}

fn widens((old, shorter): TypeKind, (new, longer): TypeKind) -> bool {
    match (built_in(old), built_in(new)) {
        (Some(Type::VARCHAR | Type::TEXT), Some(Type::VARCHAR | Type::TEXT)) if longer == UNLIMITED => true,
        (Some(Type::VARCHAR), Some(Type::VARCHAR)) => shorter != UNLIMITED && shorter <= longer,
        _ => false,
    }
}

fn unites(old: TypeKind, new: TypeKind) -> bool {
    family(old).is_some_and(|old| Some(old) == family(new))
}

fn conversion((id, modifier): TypeKind) -> Option<Conversion> {
    match built_in(id)? {
        Type::TIMESTAMPTZ => Some(Conversion::Instant),
        Type::TIMESTAMP => Some(Conversion::LocalTime),
        Type::NUMERIC if modifier == UNLIMITED => Some(Conversion::Decimal),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plain(of: &Type) -> TypeKind {
        (of.oid().into(), UNLIMITED)
    }

    fn numeric(precision: i32, scale: i32) -> TypeKind {
        (Type::NUMERIC.oid().into(), (precision << 16) + scale + 4)
    }

    #[test]
    fn only_a_type_that_holds_all_values_is_wider() {
        let varchar = |modifier| (Type::VARCHAR.oid().into(), modifier);

        for wide in [varchar(64), varchar(UNLIMITED), plain(&Type::TEXT)] {
            assert!(widens(varchar(54), wide), "{wide:?}");
            assert!(!widens(wide, varchar(54)), "{wide:?}");
        }
    }

    #[test]
    fn only_another_range_keeps_the_files_readable() {
        assert!(unites(plain(&Type::INT4), plain(&Type::INT8)));
        assert!(unites(plain(&Type::TEXT), plain(&Type::VARCHAR)));
        assert!(unites(numeric(10, 2), numeric(38, 2)));
        assert!(unites((Type::TIMESTAMP.oid().into(), 3), plain(&Type::TIMESTAMP)));

        assert!(!unites(plain(&Type::TIMESTAMP), plain(&Type::TIMESTAMPTZ)));
        assert!(!unites(plain(&Type::INT4), plain(&Type::TEXT)));
        assert!(!unites(plain(&Type::DATE), plain(&Type::TIMESTAMP)));
        assert!(!unites(numeric(10, 2), numeric(10, 3)));
        assert!(!unites(numeric(10, 2), numeric(39, 2)));
        assert!(!unites(numeric(10, 0), plain(&Type::NUMERIC)));
    }
}
