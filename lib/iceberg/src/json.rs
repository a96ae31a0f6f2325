//! Tolerance for the JSON that catalogs write.

use serde::{Deserialize, Deserializer};

/// Some catalogs write null for an empty collection.
pub(crate) fn null_as_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<T, D::Error> {
    Option::<T>::deserialize(from).map(Option::unwrap_or_default)
}
