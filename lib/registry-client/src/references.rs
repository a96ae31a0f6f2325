//! Fetches the schemas that a schema refers to, directly or not.

use std::{collections::HashSet, hash::Hash};

/// Maximum number of schemas that one schema may refer to, directly or not (invariant 9).
pub const MAX_REFERENCES: usize = 1000;

/// Why references could not be resolved.
#[derive(Debug, PartialEq, Eq)]
pub enum ResolveError<E> {
    /// There are more than [`MAX_REFERENCES`].
    TooMany,
    /// A schema could not be fetched.
    Fetch(E),
}

/// Returns each referenced schema after the schemas that it refers to, because Avro resolves names in order.
///
/// `fetch` returns a schema and its own references. It is called once for each distinct `key`.
pub fn resolve_references<R, K: Eq + Hash, S, E>(
    references: Vec<R>,
    key: impl Fn(&R) -> K,
    mut fetch: impl FnMut(&R) -> Result<(S, Vec<R>), E>,
) -> Result<Vec<(R, S)>, ResolveError<E>> {
    let unfetched = |references: Vec<R>| references.into_iter().rev().map(|reference| (reference, None));
    let (mut resolved, mut seen, mut stack) = (Vec::new(), HashSet::new(), unfetched(references).collect::<Vec<_>>());
    while let Some((reference, schema)) = stack.pop() {
        if let Some(schema) = schema {
            resolved.push((reference, schema));
        } else if seen.insert(key(&reference)) {
            if seen.len() > MAX_REFERENCES {
                return Err(ResolveError::TooMany);
            }
            let (schema, inner) = fetch(&reference).map_err(ResolveError::Fetch)?;
            stack.push((reference, Some(schema)));
            stack.extend(unfetched(inner));
        }
    }
    Ok(resolved)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(roots: Vec<u32>, inner: fn(u32) -> Vec<u32>) -> Result<Vec<u32>, ResolveError<()>> {
        let resolved = resolve_references(roots, |id| *id, |id| Ok(((), inner(*id))))?;
        Ok(resolved.into_iter().map(|(id, ())| id).collect())
    }

    #[test]
    fn a_shared_schema_comes_once_and_before_its_users() {
        assert_eq!(resolve(vec![1, 2], |id| if id < 3 { vec![3] } else { vec![] }), Ok(vec![3, 1, 2]));
    }

    #[test]
    fn an_endless_chain_is_rejected() {
        assert_eq!(resolve(vec![0], |id| vec![id + 1]), Err(ResolveError::TooMany));
    }
}
