//! The column type for a mirrored column of another PostgreSQL database.

/// The built-in types, as `format_type` prints them without a modifier. A type comes from a record and goes into DDL, so no
/// other text is accepted.
const TYPES: &str = "smallint,integer,bigint,real,double precision,numeric,money,boolean,bytea,bpchar,name,\"char\",date,bit,\
    interval,uuid,json,jsonb,jsonpath,xml,inet,cidr,macaddr,macaddr8,oid,pg_lsn,tsvector,tsquery,point,line,lseg,box,path,\
    polygon,circle,int4range,int8range,numrange,tsrange,tstzrange,daterange,int4multirange,int8multirange,nummultirange,\
    tsmultirange,tstzmultirange,datemultirange";

/// The types with a shorter name, which takes its modifier at the end.
const ALIASES: [(&str, &str); 7] = [
    ("character varying", "varchar"),
    ("character", "char"),
    ("bit varying", "varbit"),
    ("time without time zone", "time"),
    ("time with time zone", "timetz"),
    ("timestamp without time zone", "timestamp"),
    ("timestamp with time zone", "timestamptz"),
];

/// Returns `None` for a type that the field's schema must decide. That includes `text`, which also stands for extension types.
pub(super) fn column_type(source: &str) -> Option<String> {
    let (scalar, brackets) = source.strip_suffix("[]").map_or((source, ""), |element| (element, "[]"));
    let (name, modifier) = match scalar.split_once('(') {
        None => (scalar.to_owned(), String::new()),
        Some((head, rest)) => {
            let (numbers, tail) = rest.split_once(')')?;
            numbers.split(',').try_for_each(|number| number.parse::<i32>().ok().map(drop))?;
            (format!("{head}{tail}"), format!("({numbers})"))
        }
    };
    let alias = ALIASES.iter().find(|(long, short)| [*long, *short].contains(&name.as_str())).map(|(_, short)| *short);
    let name = alias.or_else(|| TYPES.split(',').find(|known| *known == name))?;
    Some(format!("{name}{modifier}{brackets}"))
}

#[cfg(test)]
mod tests {
    use super::column_type;

    #[test]
    fn only_built_in_types_are_taken() {
        assert_eq!(column_type("timestamp(3) with time zone[]").unwrap(), "timestamptz(3)[]");
        assert_eq!(column_type("numeric(10,-2)").unwrap(), "numeric(10,-2)");
        for other in ["text", "mood", "integer, x int", "numeric(1) default (2)", "bit(x)"] {
            assert_eq!(column_type(other), None, "{other}");
        }
    }
}
