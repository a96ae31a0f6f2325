//! The name of a table, and which names a catalog accepts. Pure.

use crate::catalog_error::CatalogError;
use const_fnv1a_hash::fnv1a_hash_str_32;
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
        let table = Self::split(text);
        table.check().map(|()| table)
    }

    /// Like [`Self::parse`], but the result may be invalid. A catalog rejects each call with such a name.
    pub fn split(text: &str) -> Self {
        Self::of_parts(text.split('.').map(str::to_owned).collect())
    }

    fn of_parts(mut parts: Vec<String>) -> Self {
        let name = parts.pop().unwrap_or_default();
        Self { namespace: parts, name }
    }

    /// A valid name in place of an invalid one, unless that has no namespace. Its valid parts stay as they are.
    fn repaired(&self) -> Self {
        // An empty part belongs to its neighbour, as in `Misc.` and `.hidden`.
        let mut groups: Vec<Vec<&str>> = Vec::new();
        for (index, part) in self.namespace.iter().chain([&self.name]).enumerate() {
            let is_final_dot = part.is_empty() && index == self.namespace.len();
            let is_too_deep = groups.len() > MAX_LEVELS;
            match groups.last_mut() {
                Some(last) if *last == [""] || is_final_dot || is_too_deep => last.push(part),
                _ => groups.push(vec![part]),
            }
        }

        let valid = |group: Vec<&str>| {
            let part = group.join(".");
            if group.len() == 1 && name_fault(&part).is_none() { part } else { with_hash(&part, &part) }
        };
        Self::of_parts(groups.into_iter().map(valid).collect())
    }

    pub(super) fn check(&self) -> Result<(), CatalogError> {
        if self.namespace.is_empty() {
            return Err(CatalogError::Config(format!(
                "the table name {:?} has no namespace; write NAMESPACE.TABLE in iceberg.tables or \
                 iceberg.tables.name-template",
                self.name
            )));
        }

        let fault = namespace_fault(&self.namespace).or_else(|| name_fault(&self.name));
        fault.map_or(Ok(()), |fault| {
            Err(CatalogError::Config(format!("the table name {:?} is invalid: {fault}", self.to_string())))
        })
    }
}

impl fmt::Display for TableIdent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.namespace.iter().try_for_each(|level| write!(f, "{level}."))?;
        f.write_str(&self.name)
    }
}

/// Which names a catalog accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NameRules {
    /// Every valid name.
    #[default]
    Any,
    /// A namespace has one level.
    OneLevel,
    /// A namespace has one level, and names have only lowercase letters, digits and underscores.
    Lowercase,
}

impl NameRules {
    /// Returns a name that the catalog accepts unchanged, and derives one from any other that has a namespace.
    ///
    /// The result depends on nothing but `table`, so that every task and release finds the same table.
    pub fn fit(self, table: TableIdent) -> TableIdent {
        // These rules come first, because stored tables have the names that they make valid.
        let adjusted = self.adjust(table.clone());
        if adjusted.check().is_ok() {
            return adjusted;
        }

        let repaired = table.repaired();
        if repaired.namespace.is_empty() { table } else { self.adjust(repaired) }
    }

    fn adjust(self, mut table: TableIdent) -> TableIdent {
        if self == Self::Any {
            return table;
        }

        let is_rejected = |name: &str| self == Self::Lowercase && !is_lowercase(name);
        if table.namespace.len() > 1 || table.namespace.iter().any(|level| is_rejected(level)) {
            table.namespace = vec![flattened(&table.namespace)];
        }
        if is_rejected(&table.name) {
            table.name = with_hash(&table.name, &table.name);
        }
        table
    }
}

pub(super) fn is_lowercase(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_')
}

/// Joins levels with two underscores. Adds a hash unless the result shows what they were.
fn flattened(levels: &[String]) -> String {
    let joined = levels.join("__");
    let is_clear = |level: &String| is_lowercase(level) && !level.split('_').any(str::is_empty);
    if levels.iter().all(is_clear) && joined.len() <= MAX_NAME_BYTES {
        return joined;
    }
    with_hash(&joined, &levels.join("."))
}

/// `name` in the accepted characters, followed by a hash that keeps apart the originals that look alike then.
fn with_hash(name: &str, original: &str) -> String {
    let suffix = format!("_{:08x}", fnv1a_hash_str_32(original));
    let accepted = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '_' };

    let readable: String = name.chars().map(accepted).take(MAX_NAME_BYTES - suffix.len()).collect();
    // S3 Tables rejects a leading underscore.
    let readable = readable.trim_start_matches('_');
    format!("{}{suffix}", if readable.is_empty() { "t" } else { readable })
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

    fn fitted(rules: NameRules, name: &str) -> String {
        rules.fit(TableIdent::split(name)).to_string()
    }

    /// Stored tables have these names, so they must never change.
    #[test]
    fn only_a_rejected_name_is_changed() {
        for (rules, name, expected) in [
            (NameRules::Any, "shop.public.Customer", "shop.public.Customer"),
            (NameRules::Lowercase, "my__db._orders", "my__db._orders"),
            (NameRules::Lowercase, "my_shop.public.orders", "my_shop__public.orders"),
            (NameRules::Lowercase, "public.Customer", "public.customer_09f3c039"),
            (NameRules::Lowercase, "my-shop.public.orders", "my_shop__public_002a2ab9.orders"),
            (NameRules::OneLevel, "My-Db.Customer", "My-Db.Customer"),
            (NameRules::OneLevel, "shop.public.Customer", "shop__public.Customer"),
            (NameRules::Any, "shop.public.Misc.", "shop.public.misc__c7210905"),
            (NameRules::Any, "shop.public..hidden", "shop.public.hidden_4747f185"),
            (NameRules::Any, "a/b.Customer", "a_b_3a8e75c1.Customer"),
            (NameRules::Lowercase, "shop.public.Misc.", "shop__public.misc__c7210905"),
            (NameRules::Lowercase, "Orders", "Orders"),
        ] {
            assert_eq!(fitted(rules, name), expected);
        }
    }

    #[test]
    fn names_that_look_alike_stay_apart() {
        let long = |last: char| format!("a.{}{last}", "X".repeat(254));
        let alike = "a.b.t a_b.t a_.b.t a._b.t a.b.c.t a__b.c.t a.b__c.t A.b.t a.t a.T a.t-1 a.t_1 a.注文 a.顧客";
        let names: Vec<_> = alike.split(' ').map(str::to_owned).chain([long('a'), long('b')]).collect();

        let mut tables = std::collections::BTreeSet::new();
        for name in &names {
            let table = NameRules::Lowercase.fit(TableIdent::parse(name).unwrap());
            assert!(table.check().is_ok() && is_lowercase(&table.to_string().replacen('.', "", 1)), "{table}");
            tables.insert(table);
        }
        assert_eq!(tables.len(), names.len());
    }

    #[test]
    fn invalid_names_become_valid_and_stay_apart() {
        let odd = "a.t. a.t.. a..t a...t a.. a... a.b.. a..b.t .a.t a.t/ a./t a.t\n a./../t";
        let long = |last: char| format!("a.{}{last}", "x".repeat(255));
        let deep = |last: char| format!("{}{last}", "a.".repeat(20));
        let names: Vec<_> =
            odd.split(' ').map(str::to_owned).chain(['a', 'b'].map(long)).chain(['a', 'b'].map(deep)).collect();

        for rules in [NameRules::Any, NameRules::OneLevel, NameRules::Lowercase] {
            let valid = |name: &String| TableIdent::parse(&fitted(rules, name)).unwrap();
            let tables: std::collections::BTreeSet<_> = names.iter().map(valid).collect();
            assert_eq!(tables.len(), names.len(), "{tables:?}");
        }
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
