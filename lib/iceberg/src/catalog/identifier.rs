//! The name of a table. Pure.

use crate::catalog_error::CatalogError;
use std::fmt;

/// The maximum number of levels of a namespace.
pub(super) const MAX_LEVELS: usize = 16;
/// The limit of a directory's name.
const MAX_NAME_BYTES: usize = 255;

/// The name of a table, with its namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TableIdent {
    /// The levels of the namespace, outermost first.
    pub namespace: Vec<String>,
    /// The table's name in it.
    pub name: String,
}

impl TableIdent {
    /// Parses `NAMESPACE.TABLE`. The namespace may have several levels.
    pub fn parse(text: &str) -> Result<Self, CatalogError> {
        let (namespace, name) = text.rsplit_once('.').ok_or_else(|| {
            CatalogError::Config(format!("the table name {text:?} has no namespace; write NAMESPACE.TABLE"))
        })?;
        let table = Self { namespace: namespace.split('.').map(str::to_owned).collect(), name: name.to_owned() };
        table.check().map(|()| table)
    }

    pub(super) fn check(&self) -> Result<(), CatalogError> {
        let fault = namespace_fault(&self.namespace).or_else(|| name_fault(&self.name));
        fault.map_or(Ok(()), |fault| {
            Err(CatalogError::Config(format!("the table name {:?} is invalid: {fault}", self.to_string())))
        })
    }
}

impl fmt::Display for TableIdent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.namespace.join("."), self.name)
    }
}

pub(super) fn check_namespace(namespace: &[String]) -> Result<(), CatalogError> {
    namespace_fault(namespace).map_or(Ok(()), |fault| {
        Err(CatalogError::Config(format!("the namespace {:?} is invalid: {fault}", namespace.join("."))))
    })
}

fn namespace_fault(namespace: &[String]) -> Option<&'static str> {
    if namespace.is_empty() || namespace.len() > MAX_LEVELS {
        return Some("a namespace has 1 to 16 levels");
    }
    namespace.iter().find_map(|level| name_fault(level))
}

/// Returns why a name is invalid, if it is. Names may come from records, and become parts of paths, locally or in a
/// catalog server.
fn name_fault(name: &str) -> Option<&'static str> {
    if name.is_empty() || name.len() > MAX_NAME_BYTES {
        Some("each part between dots has 1 to 255 bytes")
    } else if matches!(name, "." | "..") || name.contains(|c: char| c == '/' || c.is_control()) {
        Some("it must not contain slashes or control characters, and no part may be . or ..")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_part_is_the_table() {
        let table = TableIdent::parse("a.b c.ü%2F?").unwrap();
        assert_eq!((table.namespace.join("|"), table.name.as_str()), ("a|b c".to_owned(), "ü%2F?"));
        assert_eq!(table.to_string(), "a.b c.ü%2F?");
    }

    #[test]
    fn names_that_could_leave_their_place_are_rejected() {
        let (long, deep) = (format!("a.{}", "x".repeat(256)), "a.".repeat(17) + "t");
        for text in ["t", ".t", "a.", "a..t", "a./etc/t", "../a.t", "a\u{1f}b.t", "a.t\0", &long, &deep] {
            assert!(matches!(TableIdent::parse(text), Err(CatalogError::Config(_))), "{text:?}");
        }
        assert!(TableIdent { namespace: vec!["..".into()], name: "t".into() }.check().is_err());
    }
}
