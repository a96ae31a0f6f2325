//! Shares the equal nodes of all parsed schemas, such as the block `source` of every table's change events.

use super::node::{Form, Node};
use crate::shared::{Internable, Interner, default_identity, intern_schema};
use std::{hash::Hash, mem, sync::Arc};

static FORMS: Interner<Form> = Interner::new();
static NODES: Interner<Node> = Interner::new();

/// The shared instance of a node whose children are shared.
pub(super) fn shared(node: Arc<Node>) -> Arc<Node> {
    let node = Arc::unwrap_or_clone(node);
    NODES.intern(Arc::new(Node { schema: intern_schema(node.schema), form: FORMS.intern(node.form), ..node }))
}

impl Internable for Node {
    fn identity(&self) -> Option<impl Hash + Eq> {
        let Self { schema, form, default, aliases, type_aliases } = self;
        Some((Arc::as_ptr(schema), Arc::as_ptr(form), default_identity(default.as_ref())?, aliases, type_aliases))
    }
}

impl Internable for Form {
    fn identity(&self) -> Option<impl Hash + Eq> {
        let mut size = None;
        let mut symbols = None;
        let mut null_branch = None;
        let mut children = Vec::new();

        match self {
            Self::Null
            | Self::Boolean
            | Self::Int8
            | Self::Int16
            | Self::Int32
            | Self::Int64
            | Self::Float
            | Self::Double
            | Self::Bytes
            | Self::Text
            | Self::Anything => {}
            Self::Fixed(own) => size = Some(own),
            Self::Enum(own) => symbols = Some(own),
            Self::Array(item) | Self::Map(item) => children.push(Arc::as_ptr(item)),
            Self::Entries(key, item) => children.extend([key, item].map(Arc::as_ptr)),
            Self::Record(nodes) | Self::Union(nodes) => children.extend(nodes.iter().map(Arc::as_ptr)),
            Self::Optional(null, other) => {
                null_branch = Some(null);
                children.push(Arc::as_ptr(other));
            }
            // It refers to the whole schema that it was parsed from.
            Self::Recursive(_) => return None,
        }

        Some((mem::discriminant(self), size, symbols, null_branch, children))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::avro::{AvroMapping, AvroSchema};
    use levada_connector_api::{Bytes, Value};

    /// A record with one field of this type.
    fn record(name: &str, field: &str) -> AvroSchema {
        let text = format!(r#"{{"type":"record","name":"{name}","fields":[{{"name":"f","type":{field}}}]}}"#);
        AvroSchema::parse(&text, &[], AvroMapping::default()).unwrap()
    }

    fn field(record: &AvroSchema) -> &Arc<Node> {
        let Form::Record(fields) = &*record.0.form else { panic!("not a record") };
        &fields[0]
    }

    #[test]
    fn the_schemas_of_two_tables_share_their_common_struct() {
        let source = r#"["null",{"type":"record","name":"Source","fields":[{"name":"lsn","type":["null","long"]}]}]"#;
        let orders = record("orders", source);
        let items = record("items", source);

        assert!(Arc::ptr_eq(field(&orders), field(&items)));
        assert!(Arc::ptr_eq(&orders.0.schema.fields[0].schema, &items.0.schema.fields[0].schema));
    }

    #[test]
    fn types_with_one_connect_schema_keep_their_own_encodings() {
        let null_first = record("row", r#"["null","long"]"#);
        let null_last = record("row", r#"["long","null"]"#);
        assert_eq!(null_first.connect(), null_last.connect());

        // A picker remembers encoded values by the address of the row's schema.
        assert!(!Arc::ptr_eq(&null_first.0.schema, &null_last.0.schema));

        for (schema, bytes) in [(null_first, &[2, 14]), (null_last, &[0, 14])] {
            let expected = Value::structure(schema.connect().unwrap(), vec![Value::Int64(7)]);
            assert_eq!(schema.read(Bytes::from_static(bytes)).unwrap(), expected);
        }
    }
}
