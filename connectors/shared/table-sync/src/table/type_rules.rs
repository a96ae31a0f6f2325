//! What a source says about the changes between its database's types.

pub use levada_table_format::records::Conversion;

/// The id of a type, and its length, precision or scale in the database's encoding.
pub type TypeKind = (u64, i32);

/// The rules of one database. A column's old type precedes its new one. By default, no change is harmless.
#[derive(Clone, Copy, Debug)]
pub struct TypeRules {
    /// Whether the new type holds all values of the old one, in the database and in every target. A statement can
    /// convert the values nevertheless, which shows as a rewrite.
    pub widens: fn(TypeKind, TypeKind) -> bool,
    /// Whether readers unite a change log's files of both types without altering a value.
    pub unites: fn(TypeKind, TypeKind) -> bool,
    /// Set for a type that a column can get without a rewrite, although readers unite the files wrongly.
    pub conversion: fn(TypeKind) -> Option<Conversion>,
}

impl Default for TypeRules {
    fn default() -> Self {
        Self { widens: |_, _| false, unites: |_, _| false, conversion: |_| None }
    }
}

impl TypeRules {
    /// Whether one query reads the files of both types.
    pub(crate) fn is_readable_as(self, old: TypeKind, new: TypeKind) -> bool {
        old == new || (self.unites)(old, new)
    }

    /// Whether the new type is another one, with which a target may lose or alter values.
    pub(crate) fn is_retyped(self, old: TypeKind, new: TypeKind) -> bool {
        old != new && !(self.widens)(old, new)
    }
}
