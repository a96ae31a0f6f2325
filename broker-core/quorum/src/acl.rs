//! ACLs as stored in the metadata. The security crate evaluates them.

use std::collections::{BTreeMap, BTreeSet};

/// Kafka's ACL binding, with the numeric codes of Kafka's ACL APIs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AclBinding {
    /// Type of the resource, such as 2 for topics.
    pub resource_type: i8,
    /// The resource name, a prefix, or `*` for all resources.
    pub resource_name: String,
    /// Whether the name is a prefix.
    pub is_prefix: bool,
    /// The principal, such as `User:alice`.
    pub principal: String,
    /// The client's address, or `*`.
    pub host: String,
    /// The operation.
    pub operation: i8,
    /// Allow (3) or deny (2).
    pub permission: i8,
}

/// The ACLs for resources of one type, by name.
#[derive(Debug, Clone, Default, PartialEq)]
struct ByName {
    literal: BTreeMap<String, BTreeSet<AclBinding>>,
    prefixed: BTreeMap<String, BTreeSet<AclBinding>>,
}

impl ByName {
    fn iter(&self) -> impl Iterator<Item = &AclBinding> {
        self.literal.values().chain(self.prefixed.values()).flatten()
    }
}

/// All ACLs.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct AclSet(BTreeMap<i8, ByName>);

impl AclSet {
    /// Adds an ACL. A duplicate has no effect.
    pub(super) fn insert(&mut self, binding: AclBinding) {
        let of_type = self.0.entry(binding.resource_type).or_default();
        let names = if binding.is_prefix { &mut of_type.prefixed } else { &mut of_type.literal };
        names.entry(binding.resource_name.clone()).or_default().insert(binding);
    }

    pub(super) fn remove(&mut self, binding: &AclBinding) {
        let Some(of_type) = self.0.get_mut(&binding.resource_type) else { return };
        let names = if binding.is_prefix { &mut of_type.prefixed } else { &mut of_type.literal };
        if let Some(bindings) = names.get_mut(&binding.resource_name) {
            bindings.remove(binding);
            if bindings.is_empty() {
                names.remove(&binding.resource_name);
            }
        }
    }

    /// Whether exactly this ACL exists.
    pub fn contains(&self, binding: &AclBinding) -> bool {
        self.0.get(&binding.resource_type).is_some_and(|of_type| {
            let names = if binding.is_prefix { &of_type.prefixed } else { &of_type.literal };
            names.get(&binding.resource_name).is_some_and(|bindings| bindings.contains(binding))
        })
    }

    /// All ACLs.
    pub fn iter(&self) -> impl Iterator<Item = &AclBinding> {
        self.0.values().flat_map(ByName::iter)
    }

    /// The ACLs for resources of one type.
    pub fn of_type(&self, resource_type: i8) -> impl Iterator<Item = &AclBinding> {
        self.0.get(&resource_type).into_iter().flat_map(ByName::iter)
    }

    /// The ACLs that match one resource by literal name, prefix or wildcard.
    #[inline]
    pub fn about<'a>(&'a self, resource_type: i8, name: &'a str) -> impl Iterator<Item = &'a AclBinding> {
        self.0.get(&resource_type).into_iter().flat_map(move |of_type| {
            let everything = (name != "*").then(|| of_type.literal.get("*")).flatten();
            let whole = of_type.literal.get(name);
            let ends = if of_type.prefixed.is_empty() { 0 } else { name.len() + 1 };
            let beginnings = (0..ends).filter_map(|end| of_type.prefixed.get(name.get(..end)?));
            everything.into_iter().chain(whole).chain(beginnings).flatten()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn binding(name: &str, is_prefix: bool) -> AclBinding {
        AclBinding {
            resource_type: 2,
            resource_name: name.to_owned(),
            is_prefix,
            principal: "User:a".to_owned(),
            host: "*".to_owned(),
            operation: 3,
            permission: 3,
        }
    }

    #[test]
    fn matches_only_literal_names_prefixes_and_the_wildcard() {
        let mut set = AclSet::default();
        for (name, is_prefix) in
            [("*", false), ("orders", false), ("ord", true), ("", true), ("order", false), ("x", true)]
        {
            set.insert(binding(name, is_prefix));
        }
        let mut found: Vec<_> = set.about(2, "orders").map(|acl| (&*acl.resource_name, acl.is_prefix)).collect();
        found.sort_unstable();
        assert_eq!(found, [("", true), ("*", false), ("ord", true), ("orders", false)]);
        assert_eq!((set.about(3, "orders").count(), set.about(2, "*").count(), set.iter().count()), (0, 2, 6));
        set.remove(&binding("orders", false));
        set.remove(&binding("orders", false));
        assert_eq!(set.about(2, "orders").count(), 3);
        // A prefix must not end inside a character.
        assert_eq!(set.about(2, "xé").count(), 3);
    }
}
