//! Reads JSON straight into Connect values, without building a [`Json`] tree first.
//!
//! This is the fast path for what converters write: the fields of a struct in the order of its schema. For anything else,
//! every error included, it returns `None`. The caller then reads the tree, which defines the result.

use super::{
    read::{self, counted},
    tree::{Json, Parser},
};
use bytes::Bytes;
use levada_connector_api::{Schema, SchemaType, Str, Value, logical};
use levada_formats::limits::ValueCount;
use std::{collections::HashSet, sync::Arc};

/// Deeper values are left to the tree, which bounds the depth (invariant 9).
const MAX_DEPTH: usize = 64;

/// Runs `read` at the first value of a document.
#[inline]
pub(crate) fn document(bytes: Bytes, read: impl FnOnce(&mut Parser) -> Option<Value>) -> Option<Value> {
    let text = Str::from_utf8(bytes).ok()?;
    let mut parser = Parser::new(&text);
    parser.white_space();
    read(&mut parser)
}

/// Whether [`Parser::typed`] can read values of a schema: it cannot if a struct has two fields of one name.
pub(super) fn supports(schema: &Schema) -> bool {
    let mut names = HashSet::new();
    schema.fields.iter().all(|field| names.insert(&field.name) && supports(&field.schema))
        && schema.value_schema.as_deref().is_none_or(supports)
}

impl Parser<'_> {
    /// As [`read::counted`].
    pub(crate) fn typed(
        &mut self,
        schema: &Arc<Schema>,
        use_defaults: bool,
        count: &ValueCount,
        depth: usize,
    ) -> Option<Value> {
        let by_tree = |json: &Json, schema: &Arc<Schema>| counted(json, schema, use_defaults, count).ok();
        match (self.peek()?, schema.kind) {
            _ if depth > MAX_DEPTH => return None,
            (b'n', _) if schema.optional && schema.default.is_none() => return self.word("null", Value::Null),
            _ if schema.name.as_deref() == Some(logical::DECIMAL) => {}
            (b'"', SchemaType::String) => return self.text().map(Value::String),
            (_, SchemaType::Int64) if let Some(number) = self.integer() => return Some(Value::Int64(number)),
            (_, SchemaType::Int32) if let Some(number) = self.integer() => {
                return number.try_into().ok().map(Value::Int32);
            }
            (b'{', SchemaType::Struct) => {
                return self.structure(
                    schema,
                    count,
                    |parser, index| parser.typed(&schema.fields[index].schema, use_defaults, count, depth + 1),
                    |index| by_tree(&Json::Null, &schema.fields[index].schema),
                );
            }
            (b'[', SchemaType::Array) => {
                let item = schema.value_schema.as_ref()?;
                return self.items(|parser| parser.typed(item, use_defaults, count, depth + 1));
            }
            _ => {}
        }
        by_tree(&self.value(depth)?, schema)
    }

    /// An object as a struct. `present` reads the value of the field of an index, and `missing` supplies an omitted one.
    #[inline]
    pub(crate) fn structure(
        &mut self,
        schema: &Arc<Schema>,
        count: &ValueCount,
        present: impl Fn(&mut Self, usize) -> Option<Value>,
        missing: impl Fn(usize) -> Option<Value>,
    ) -> Option<Value> {
        count.add_struct(schema.fields.len()).ok()?;
        let mut values = Vec::with_capacity(schema.fields.len());
        self.each(*b"{}", |parser| {
            parser.take(b'"')?;
            let name = parser.unescaped()?;
            parser.take(b'"')?;
            parser.colon()?;
            while schema.fields.get(values.len())?.name.as_bytes() != name {
                values.push(missing(values.len())?);
            }
            values.push(present(parser, values.len())?);
            Some(())
        })?;
        for index in values.len()..schema.fields.len() {
            values.push(missing(index)?);
        }
        Some(Value::structure(Arc::clone(schema), values))
    }

    /// An array whose items `item` reads.
    pub(crate) fn items(&mut self, mut item: impl FnMut(&mut Self) -> Option<Value>) -> Option<Value> {
        let mut items = Vec::new();
        self.each(*b"[]", |parser| item(parser).map(|value| items.push(value)))?;
        Some(Value::Array(items))
    }

    /// As [`read::schemaless`].
    pub(crate) fn schemaless(&mut self) -> Option<Value> {
        self.untyped(&mut Vec::new(), 0)
    }

    /// `entries` collects the members of all open objects, so that each map is allocated once and at its exact size.
    fn untyped(&mut self, entries: &mut Vec<(Value, Value)>, depth: usize) -> Option<Value> {
        match self.peek()? {
            _ if depth > MAX_DEPTH => None,
            b'"' => self.text().map(Value::String),
            b'[' => self.items(|parser| parser.untyped(entries, depth + 1)),
            b'{' => {
                let start = entries.len();
                entries.reserve(32_usize.saturating_sub(start));
                self.each(*b"{}", |parser| {
                    let name = Value::String(parser.text()?);
                    parser.colon()?;
                    let value = parser.untyped(entries, depth + 1)?;
                    entries.push((name, value));
                    Some(())
                })?;
                let mut map = Vec::with_capacity(entries.len() - start);
                map.extend(entries.drain(start..));
                Some(Value::Map(map))
            }
            _ => self.integer().map(Value::Int64).or_else(|| read::schemaless(&self.value(depth)?).ok()),
        }
    }

    /// Takes a 64-bit integer that has neither fraction nor exponent. Otherwise the position stays.
    #[inline]
    fn integer(&mut self) -> Option<i64> {
        let rest = self.input.get(self.at..)?;
        let digits = rest.strip_prefix(b"-").unwrap_or(rest);
        let (mut number, mut length) = (0_u64, 0);
        while let Some(digit @ b'0'..=b'9') = digits.get(length) {
            number = number.wrapping_mul(10).wrapping_add(u64::from(digit - b'0'));
            length += 1;
        }
        // 19 digits cannot wrap.
        if !(1..=19).contains(&length) || matches!(digits.get(length), Some(b'.' | b'e' | b'E')) {
            return None;
        }
        let (number, sign) = (i64::try_from(number).ok()?, rest.len() - digits.len());
        self.at += sign + length;
        Some(if sign == 0 { number } else { -number })
    }

    /// Takes the brace that ends an envelope.
    pub(super) fn end_object(&mut self) -> Option<()> {
        self.white_space();
        self.take(b'}')
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const SCHEMA: &str = r#"{"type":"struct","fields":[{"field":"a","type":"int64"},
        {"field":"b","type":"string","optional":true},{"field":"c","type":"int32","optional":true,"default":7},
        {"field":"d","type":"bytes","optional":true,"name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"1"}},
        {"field":"e","type":"array","optional":true,"items":{"type":"struct","fields":[{"field":"a","type":"double"}]}}]}"#;
    const DOCUMENT: &str = r#"{"a":-922337203685477580,"b":"x\"é","c":214748364, "d":1.5,"e":[{"a":1},{"a":2.5}]}"#;
    const PIECES: &[&str] = &[
        "",
        "[",
        "]",
        "{",
        "}",
        "\"",
        "\\",
        ",",
        "-",
        "0",
        "8",
        "9",
        "e",
        ".0",
        " ",
        "null",
        "\"a\":1,",
        "\"c\":null,",
        "\"z\":1,",
    ];

    fn tree(bytes: &Bytes) -> Option<Json> {
        Json::parse(bytes).ok().flatten()
    }

    fn schema(text: &'static str) -> Arc<Schema> {
        crate::json::schema::read(&tree(&text.into()).unwrap()).unwrap().unwrap()
    }

    fn typed(bytes: &Bytes, use_defaults: bool) -> Option<Value> {
        document(bytes.clone(), |parser| parser.typed(&schema(SCHEMA), use_defaults, &ValueCount::default(), 0))
    }

    #[test]
    fn reads_fields_in_order_and_leaves_the_rest_to_the_tree() {
        for text in [DOCUMENT, r#"{"a":1,"e":[]}"#, r#" { "a" : -9223372036854775808 , "c" : null } "#] {
            let expected = read::with_schema(&tree(&text.into()).unwrap(), &schema(SCHEMA), true).unwrap();
            assert_eq!(typed(&text.into(), true), Some(expected), "{text}");
        }
        for text in [r#"{"b":"x","a":1}"#, r#"{"a":1,"a":2}"#, r#"{"a":1,"z":2}"#, r#"{"a":18446744073709551617}"#] {
            assert_eq!(typed(&text.into(), true), None, "{text}");
        }
        assert!(supports(&schema(SCHEMA)));
        let twice = r#"{"type":"struct","fields":[{"field":"a","type":"int8"},{"field":"a","type":"int8"}]}"#;
        assert!(!supports(&Schema::array(schema(twice))));
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 4000, rng_seed: proptest::test_runner::RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn a_mutated_document_is_read_as_its_tree_is(
            edits in prop::collection::vec((any::<prop::sample::Index>(), 0..3_usize, prop::sample::select(PIECES)), 1..3),
            use_defaults in any::<bool>(),
        ) {
            let mut bytes = DOCUMENT.as_bytes().to_vec();
            for (at, length, piece) in edits {
                let at = at.index(bytes.len());
                bytes.splice(at..bytes.len().min(at + length), piece.bytes());
            }
            let (json, bytes) = (tree(&bytes.clone().into()), Bytes::from(bytes));
            if let Some(value) = typed(&bytes, use_defaults) {
                let expected = json.as_ref().and_then(|json| read::with_schema(json, &schema(SCHEMA), use_defaults).ok());
                prop_assert_eq!(Some(value), expected);
            }
            let found = document(bytes, |parser| parser.schemaless());
            prop_assert_eq!(found, json.and_then(|json| read::schemaless(&json).ok()));
        }
    }
}
