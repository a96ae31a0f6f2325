//! Derives a column from the type that a history has stored, for the announcement of a table's earlier events.

use super::{
    mirror::{hash, type_id, type_modifier},
    planner::Planner,
};
use crate::{
    datatype::{Codec, Column},
    flavor::Flavor,
};
use levada_table_sync::{Histories, Outline, TypeKind};

/// The types that determine their fields' schemas. A `tinyint` may have been read as a boolean.
const TYPES: &str = "smallint,smallint unsigned,mediumint,mediumint unsigned,int,int unsigned,bigint,bigint unsigned,float,\
    double,decimal,bit,year,date,time,datetime,timestamp,char,varchar,tinytext,text,mediumtext,longtext,binary,varbinary,\
    tinyblob,blob,mediumblob,longblob,enum,set,json,uuid,inet4,inet6,geometry,point";

/// Adds the types that the previous description of an outline's table needs, if that is yet to be announced.
pub(crate) fn with_earlier_types(planner: &Planner, histories: &Histories, outline: Outline) -> Outline {
    let describe = |kind: TypeKind| {
        let codec = Codec::new(&column_of(kind)?, &planner.options).ok()?;

        // A history has no lengths.
        Some((kind, ("text".to_owned(), codec.schema().clone())))
    };

    Outline { earlier_types: histories.earlier_types(&outline).into_iter().filter_map(describe).collect(), ..outline }
}

/// A nullable column of this kind.
fn column_of(kind: TypeKind) -> Option<Column> {
    let (id, modifier) = kind;
    let declared = TYPES.split(',').find(|name| u64::from(hash(&name.to_ascii_uppercase())) == id)?;
    let name = declared.trim_end_matches(" unsigned");

    let arguments = match name {
        "decimal" => format!("({},{})", modifier / 256, modifier % 256),
        "bit" | "time" | "datetime" | "timestamp" => format!("({modifier})"),
        "char" | "varchar" | "binary" | "varbinary" => "(1)".to_owned(),
        "enum" | "set" => "('a')".to_owned(),
        _ => String::new(),
    };
    let column_type = format!("{declared}{arguments}");
    let charset = ["char", "text", "enum", "set"].iter().any(|suffix| name.ends_with(suffix)).then_some("utf8mb4");

    let fields = [Some("earlier"), Some(name), Some(column_type.as_str()), Some("YES"), charset];
    let column = Column::from_catalog(Flavor::MySql, &fields.map(|field| field.map(str::as_bytes))).ok()?;
    ((type_id(&column), type_modifier(&column, None)) == kind).then_some(column)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_type_gives_its_column_unless_it_is_ambiguous() {
        let sql_type = |name: &str, modifier| column_of((hash(name).into(), modifier)).map(|column| column.sql_type());

        assert_eq!(sql_type("DECIMAL", 10 * 256 + 2).unwrap(), "decimal(10,2)");
        assert_eq!(sql_type("DATETIME", 3).unwrap(), "datetime(3)");
        assert_eq!(sql_type("INT UNSIGNED", 0).unwrap(), "int unsigned");
        assert_eq!(sql_type("TEXT", 0).unwrap(), "text");
        assert_eq!(sql_type("TINYINT", 0), None);
    }
}
