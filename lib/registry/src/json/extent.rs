//! Measures a JSON Schema through its references before a validator recurses into it (invariant 9).

use super::{JsonNode, keywords, resolve};
use crate::SchemaError;
use std::collections::HashMap;

const MAX_DEPTH: usize = 256;
/// Schemas, when references are written out. A reference to an enclosing schema counts as one.
const MAX_SCHEMAS: usize = 1_000_000;
/// Schemas that apply to one value inside each other.
const MAX_CHAIN: usize = 64;

/// Checks the limits, and returns the longest chain of schemas that apply to one value.
pub(super) fn check(root: JsonNode) -> Result<usize, SchemaError> {
    let mut extent = Extent::default();
    extent.size(root, 0)?;
    std::mem::take(&mut extent.reached).into_iter().try_fold(1, |longest, node| Ok(extent.chain(node, 0)?.max(longest)))
}

#[derive(Default)]
struct Extent<'a> {
    reached: Vec<JsonNode<'a>>,
    sizes: HashMap<usize, usize>,
    chains: HashMap<usize, usize>,
}

impl<'a> Extent<'a> {
    fn size(&mut self, node: JsonNode<'a>, depth: usize) -> Result<usize, SchemaError> {
        let key = resolve::address(node.json);
        if let Some(size) = self.sizes.get(&key) {
            return Ok(*size);
        }
        if depth > MAX_DEPTH {
            return Err(too_large(format!("is more than {MAX_DEPTH} levels deep")));
        }
        self.sizes.insert(key, 1);
        self.reached.push(node);
        let mut size = 1;
        for (_, inner) in applied(node) {
            size += self.size(inner, depth + 1)?;
            if size > MAX_SCHEMAS {
                return Err(too_large(format!("has more than {MAX_SCHEMAS} parts")));
            }
        }
        self.sizes.insert(key, size);
        Ok(size)
    }

    fn chain(&mut self, node: JsonNode<'a>, depth: usize) -> Result<usize, SchemaError> {
        let key = resolve::address(node.json);
        let mut length = self.chains.get(&key).copied().unwrap_or(1);
        if depth + length > MAX_CHAIN {
            return Err(too_large(format!("refers to itself, or nests more than {MAX_CHAIN} schemas for one value")));
        }
        if !self.chains.contains_key(&key) {
            for (_, inner) in applied(node).into_iter().filter(|(to_same_value, _)| *to_same_value) {
                length = length.max(1 + self.chain(inner, depth + 1)?);
            }
            self.chains.insert(key, length);
        }
        Ok(length)
    }
}

/// The schemas that `node` applies, and for each whether it applies to the same value rather than to a part of it.
fn applied(node: JsonNode<'_>) -> Vec<(bool, JsonNode<'_>)> {
    const IN_PLACE: [&str; 9] =
        ["allOf", "anyOf", "oneOf", "not", "if", "then", "else", "dependencies", "dependentSchemas"];
    let inner = keywords::subschemas(node.json).filter(|(keyword, _)| !matches!(*keyword, "$defs" | "definitions"));
    let inner = inner.map(|(keyword, json)| (IN_PLACE.contains(&keyword), node.at(json)));
    let targets = [node.target().ok().flatten(), node.resolved("$dynamicRef")];
    inner.chain(targets.into_iter().flatten().map(|target| (true, target))).collect()
}

fn too_large(reason: String) -> SchemaError {
    SchemaError::TooLarge(format!("the schema is too large to validate with: through its references it {reason}"))
}
