//! The types of a database by OID.

use std::collections::HashMap;

/// What a type is made of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A base type, known by its name.
    Base,
    /// An array, with the OID of its element type and its delimiter.
    Array(u32, u8),
    /// A domain, with the OID and modifier of its base type.
    Domain(u32, i32),
    /// Labels, in order.
    Enum(Vec<String>),
    /// A range.
    Range,
    /// A row.
    Composite,
}

/// A type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TypeInfo {
    /// Name, without its schema.
    pub name: String,
    /// What it is made of.
    pub kind: Kind,
}

/// The types by OID.
#[derive(Clone, Debug, Default)]
pub(crate) struct TypeRegistry {
    by_oid: HashMap<u32, TypeInfo>,
    /// The decimal places of `money` in the database's locale, once a table has needed them.
    pub money_scale: Option<u8>,
}

impl TypeRegistry {
    /// Adds or replaces a type.
    pub(crate) fn insert(&mut self, oid: u32, info: TypeInfo) {
        self.by_oid.insert(oid, info);
    }

    /// Whether the type is known.
    pub(crate) fn contains(&self, oid: u32) -> bool {
        self.by_oid.contains_key(&oid)
    }

    /// The type.
    pub(crate) fn get(&self, oid: u32) -> Option<&TypeInfo> {
        self.by_oid.get(&oid)
    }

    /// Resolves domains to the base type and the effective modifier. The depth is bounded, whatever the catalog says.
    pub(crate) fn root(&self, oid: u32, modifier: i32) -> Option<(&TypeInfo, u32, i32)> {
        let (mut oid, mut modifier) = (oid, modifier);
        for _ in 0..64 {
            let info = self.by_oid.get(&oid)?;
            let Kind::Domain(base, of_domain) = info.kind else { return Some((info, oid, modifier)) };
            oid = base;
            if modifier < 0 {
                modifier = of_domain;
            }
        }
        None
    }
}

impl Extend<(u32, TypeInfo)> for TypeRegistry {
    fn extend<T: IntoIterator<Item = (u32, TypeInfo)>>(&mut self, types: T) {
        self.by_oid.extend(types);
    }
}

/// Length and scale that a type's modifier declares.
pub(crate) fn length_and_scale(name: &str, modifier: i32) -> (Option<i32>, Option<i32>) {
    match (name, modifier) {
        (_, ..0) => (None, None),
        ("numeric", 4..) => {
            let modifier = modifier - 4;
            (Some(modifier >> 16 & 0xffff), Some(((modifier & 0x7ff) ^ 1024) - 1024))
        }
        ("varchar" | "bpchar", 4..) => (Some(modifier - 4), None),
        ("bit" | "varbit", _) => (Some(modifier), None),
        ("time" | "timetz" | "timestamp" | "timestamptz", _) => (None, Some(modifier)),
        _ => (None, None),
    }
}
