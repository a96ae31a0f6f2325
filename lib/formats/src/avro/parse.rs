//! Maps a parsed Avro schema to Connect's, with the tree by which values are read.

use super::{
    AVRO_ATTRIBUTE, AvroMapping, ENUM, ENUM_DEFAULT, ENUM_DOC, FIELD_DEFAULT, FIELD_DOC, FIXED_SIZE, LOGICAL_TYPE,
    NAMESPACE, PRECISION, RECORD_DOC, UNION, USUAL_PRECISION, default,
    node::{Form, Node, wrong},
    recursive::Recursive,
    schemaless::ANYTHING,
    sharing::shared,
};
use crate::{Result, embedded_json, limits::Expansion, shared_schema, time_type::TimeType};
use levada_avro as avro;
use levada_avro::{Attributes, Definition, Kind, Named, Type};
use levada_connector_api::{Field, Schema, SchemaType, Str, Value, logical};
use serde_json::Value as Json;
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

/// The tree of a whole schema. Its depth and its expanded size are bounded, and so is every walk over it (invariant 9).
pub(super) fn root(schema: avro::Schema, mapping: AvroMapping) -> Result<Arc<Node>> {
    let schema = Arc::new(schema);
    let mut mapper =
        Mapper { source: &schema, named: HashMap::new(), mapping, expansion: Expansion::default(), deepest: 0 };

    // Callers tell schemas apart by the address of the root's Connect schema, even if only their encodings differ.
    mapper.unshared_node(&schema.root, 0)
}

struct Mapper<'a> {
    source: &'a Arc<avro::Schema>,
    /// Named types by their index; `None` while a record's fields are mapped.
    named: HashMap<usize, Option<Mapped>>,
    mapping: AvroMapping,
    expansion: Expansion,
    /// The greatest depth inside the current named type.
    deepest: usize,
}

/// A named type. All uses share one node, but each use counts in full against the size limit.
#[derive(Clone)]
struct Mapped {
    node: Arc<Node>,
    levels: usize,
    bytes: usize,
}

impl Mapper<'_> {
    fn count(&mut self, depth: usize, bytes: usize) -> Result<()> {
        self.deepest = self.deepest.max(depth);
        self.expansion.count(depth, bytes).map_err(wrong)
    }

    /// A new node, with the attributes of its type.
    fn finish(&mut self, mut schema: Schema, form: Form, attributes: &Attributes) -> Result<Arc<Node>> {
        self.attributes(attributes, &mut schema);
        let parameters: usize = schema.parameters.iter().map(|(key, value)| 64 + key.len() + value.len()).sum();
        let texts = [&schema.name, &schema.doc].into_iter().flatten().chain(schema.fields.iter().map(|it| &it.name));
        self.expansion.add(parameters + texts.map(String::len).sum::<usize>()).map_err(wrong)?;
        let node = node_of(schema, form);
        Ok(match self.default(&node, attributes.get("connect.default"))? {
            Some(default) => {
                let schema = Schema { default: Some(default.clone()), ..(*node.schema).clone() };
                Arc::new(Node { schema: Arc::new(schema), default: Some(default), ..(*node).clone() })
            }
            None => node,
        })
    }

    /// A default that does not fit its type is ignored, as is a null.
    fn default(&mut self, node: &Node, json: Option<&Json>) -> Result<Option<Value>> {
        let default = json.and_then(|json| default::from_json(node, json, &mut self.expansion));
        self.expansion.add(0).map_err(wrong)?;
        Ok(default.filter(|default| !default.is_null()))
    }

    fn node(&mut self, of: &Type, depth: usize) -> Result<Arc<Node>> {
        self.unshared_node(of, depth).map(shared)
    }

    fn unshared_node(&mut self, of: &Type, depth: usize) -> Result<Arc<Node>> {
        self.count(depth, 0)?;
        let plain = |kind, form| (Schema::new(kind), form);
        let (schema, form) = match &of.kind {
            Kind::Null => return Ok(node_of(Schema::new(SchemaType::String).optional(), Form::Null)),
            Kind::Union(branches) => return self.union(branches, depth),
            Kind::Named(index) => return self.named(*index, depth),
            Kind::Boolean => plain(SchemaType::Boolean, Form::Boolean),
            Kind::Int => match of.attributes.get("connect.type").and_then(Json::as_str) {
                Some("int8") => plain(SchemaType::Int8, Form::Int8),
                Some("int16") => plain(SchemaType::Int16, Form::Int16),
                _ => plain(SchemaType::Int32, Form::Int32),
            },
            Kind::Long => plain(SchemaType::Int64, Form::Int64),
            Kind::Float => plain(SchemaType::Float32, Form::Float),
            Kind::Double => plain(SchemaType::Float64, Form::Double),
            Kind::Bytes => plain(SchemaType::Bytes, Form::Bytes),
            Kind::String => plain(SchemaType::String, Form::Text),
            Kind::Array(items) => self.array(items, depth)?,
            Kind::Map(values) => {
                let values = self.node(values, depth + 1)?;
                let key = shared_schema(Schema::new(SchemaType::String));
                (Schema::map(key, Arc::clone(&values.schema)), Form::Map(values))
            }
        };
        self.finish(schema, form, &of.attributes)
    }

    fn union(&mut self, branches: &[Type], depth: usize) -> Result<Arc<Node>> {
        let nodes = branches.iter().map(|branch| self.node(branch, depth + 1)).collect::<Result<Vec<_>>>()?;
        let null = nodes.iter().position(|node| matches!(*node.form, Form::Null));
        let (schema, null, inner) = match (nodes.as_slice(), null) {
            ([_, other], Some(null @ 0)) | ([other, _], Some(null)) => {
                let default = other.schema.default.clone().filter(|_| !self.mapping.keep_nulls);
                (Schema { optional: true, default, ..(*other.schema).clone() }, null as i64, other)
            }
            // Its values are still prefixed with the branch index, so read it as a union of one type and unwrap the
            // value.
            ([one], None) if self.mapping.flatten_singleton_unions => ((*one.schema).clone(), -1, one),
            _ => return self.union_struct(nodes, null.is_some()),
        };

        // Only a struct value carries its schema, so other types need no required copy of the optional one.
        let branch = match &*inner.form {
            Form::Record(_) | Form::Union(_) => Arc::clone(inner),
            _ => shared(Arc::new(Node { schema: Arc::new(schema.clone()), ..(**inner).clone() })),
        };
        let form = Arc::new(Form::Optional(null, branch));
        Ok(Arc::new(Node { schema: Arc::new(schema), form, ..(**inner).clone() }))
    }

    fn union_struct(&mut self, nodes: Vec<Arc<Node>>, optional: bool) -> Result<Arc<Node>> {
        let (mut schema, mut names) =
            (Schema { optional, ..Schema::new(SchemaType::Struct).named(UNION) }, HashSet::new());
        for node in nodes.iter().filter(|node| !matches!(*node.form, Form::Null)) {
            let name = self.branch_name(node);
            if !names.insert(name.clone()) {
                return Err(wrong(format!("a union has two types that Connect would name {name}")));
            }
            // Remove the default, because it would make the branch appear to be set.
            let optional = shared_schema(Schema { optional: true, default: None, ..(*node.schema).clone() });
            schema.fields.push(Field { name, schema: optional });
        }
        self.finish(schema, Form::Union(nodes), &Attributes::new())
    }

    /// The field that stands for a branch: Avro's name of the type, or a named type's own.
    fn branch_name(&self, node: &Node) -> String {
        let named = match &*node.form {
            Form::Record(_) | Form::Fixed(_) => node.schema.name.as_deref(),
            Form::Enum(_) => node.schema.parameters.get(ENUM).map(String::as_str),
            Form::Recursive(recursive) => Some(recursive.name()),
            _ => None,
        };
        let name = match named {
            Some(name) if self.mapping.enhanced => name,
            Some(name) => name.rsplit('.').next().unwrap_or(name),
            None => avro_type(node.schema.kind),
        };
        name.to_owned()
    }

    fn array(&mut self, items: &Type, depth: usize) -> Result<(Schema, Form)> {
        let item = self.node(items, depth + 1)?;
        let is_marked =
            |index| self.source.named(index).attributes.get("connect.internal.type") == Some(&"MapEntry".into());
        let is_entry = matches!(items.kind, Kind::Named(index) if is_marked(index))
            || item.schema.name.as_deref().is_some_and(|name| name.starts_with(&format!("{NAMESPACE}.MapEntry")));
        if let (true, Form::Record(fields)) = (is_entry, &*item.form)
            && let [key, value] = fields.as_slice()
        {
            let mut schema = Schema::map(Arc::clone(&key.schema), Arc::clone(&value.schema));
            schema.name = item.schema.name.clone().filter(|name| !name.starts_with(NAMESPACE));
            return Ok((schema, Form::Entries(Arc::clone(key), Arc::clone(value))));
        }
        Ok((Schema::array(Arc::clone(&item.schema)), Form::Array(item)))
    }

    fn named(&mut self, index: usize, depth: usize) -> Result<Arc<Node>> {
        let source = self.source;
        match self.named.get(&index).cloned() {
            Some(Some(Mapped { node, levels, bytes })) => return self.count(depth + levels, bytes).map(|()| node),
            Some(None) => {
                let form = Form::Recursive(Recursive { schema: Arc::clone(source), index });
                return Ok(node_of(embedded_json::schema(), form));
            }
            None => self.named.insert(index, None),
        };
        let (outer_deepest, bytes_before) = (std::mem::replace(&mut self.deepest, depth), self.expansion.bytes());
        let node = self.definition(source.named(index), depth)?;
        let (levels, bytes) = (self.deepest - depth, self.expansion.bytes() - bytes_before);
        self.deepest = self.deepest.max(outer_deepest);
        self.named.insert(index, Some(Mapped { node: Arc::clone(&node), levels, bytes }));
        Ok(node)
    }

    fn definition(&mut self, named: &Named, depth: usize) -> Result<Arc<Node>> {
        let (schema, form) = match &named.definition {
            Definition::Record(_) if named.name == ANYTHING => {
                return Ok(node_of(Schema::new(SchemaType::Struct).named(ANYTHING).optional(), Form::Anything));
            }
            Definition::Record(fields) => self.record(named, fields, depth)?,
            Definition::Enum { symbols, default } => self.symbols(named, symbols, default.as_ref())?,
            Definition::Fixed(size) => {
                let mut schema = Schema::new(SchemaType::Bytes).named(&named.name);
                schema.parameters.insert(FIXED_SIZE.to_owned(), size.to_string());
                (schema, Form::Fixed(*size as usize))
            }
        };
        let mut node = self.finish(schema, form, &named.attributes)?;
        Arc::make_mut(&mut node).type_aliases = named.aliases.as_slice().into();
        Ok(node)
    }

    fn symbols(&mut self, named: &Named, symbols: &[String], default: Option<&String>) -> Result<(Schema, Form)> {
        let name = named.name.as_str();
        self.expansion.add(symbols.iter().map(|symbol| 32 + symbol.len()).sum()).map_err(wrong)?;
        let mut schema = Schema::new(SchemaType::String).named(name);
        if self.mapping.connect_meta_data {
            for (prefix, value) in [(ENUM_DOC, named.doc.as_ref()), (ENUM_DEFAULT, default)] {
                schema.parameters.extend(value.map(|value| (enum_parameter(prefix, name), value.clone())));
            }
            schema.parameters.insert(ENUM.to_owned(), name.to_owned());
            schema.parameters.extend(symbols.iter().map(|symbol| (format!("{ENUM}.{symbol}"), symbol.clone())));
        }
        Ok((schema, Form::Enum(symbols.iter().map(|symbol| Str::from(symbol.as_str())).collect())))
    }

    fn record(&mut self, named: &Named, fields: &[avro::Field], depth: usize) -> Result<(Schema, Form)> {
        let mut schema = Schema { fields: Vec::with_capacity(fields.len()), ..Schema::new(SchemaType::Struct) };
        let mut nodes = Vec::with_capacity(fields.len());
        let mut names = HashSet::new();
        let docs = self.mapping.connect_meta_data;
        schema.parameters.extend(named.doc.clone().filter(|_| docs).map(|doc| (RECORD_DOC.to_owned(), doc)));
        for avro::Field { name, aliases, doc, schema: of, default, .. } in fields {
            if !names.insert(name) {
                return Err(wrong(format!("the record {} has two fields {name}", named.name)));
            }
            schema.parameters.extend(doc.clone().filter(|_| docs).map(|doc| (format!("{FIELD_DOC}{name}"), doc)));
            let node = self.unshared_node(of, depth + 1)?;
            let mut node = self.with_field_default(node, default.as_ref())?;
            if !aliases.is_empty() {
                self.expansion.add(aliases.iter().map(|alias| 32 + alias.len()).sum()).map_err(wrong)?;
                Arc::make_mut(&mut node).aliases.clone_from(aliases);
            }

            let node = shared(node);
            schema.fields.push(Field { name: name.clone(), schema: Arc::clone(&node.schema) });
            nodes.push(node);
        }
        // A name that AvroData generated means that the schema has no name.
        let is_generated = named.name.starts_with(&format!("{NAMESPACE}.ConnectDefault"));
        schema.name = (!is_generated).then(|| named.name.clone());
        Ok((schema, Form::Record(nodes)))
    }

    /// A field's type with the field's own default, unless the type has one.
    ///
    /// Connect substitutes a schema's default for a null, while Avro uses the default only for a missing field. So, as
    /// in AvroData, the Connect schema of a nullable field does not get the default. The schema of any other field gets
    /// the default and a marker, so that it converts back to the same Avro schema.
    fn with_field_default(&mut self, node: Arc<Node>, json: Option<&Json>) -> Result<Arc<Node>> {
        let Some(default) = self.default(&node, json.filter(|_| node.default.is_none()))? else { return Ok(node) };
        let mut schema = Arc::clone(&node.schema);
        if !schema.optional {
            let schema = Arc::make_mut(&mut schema);
            schema.default = Some(default.clone());
            if self.mapping.connect_meta_data {
                schema.parameters.insert(FIELD_DEFAULT.to_owned(), "true".to_owned());
            }
        }
        Ok(Arc::new(Node { schema, default: Some(default), ..(*node).clone() }))
    }

    /// Applies Avro's logical types and AvroData's own attributes.
    fn attributes(&self, object: &Attributes, schema: &mut Schema) {
        let named_microseconds = self.mapping.named_microseconds;
        let logical_type = object.get("logicalType").and_then(Json::as_str);
        let logical = match (logical_type, schema.kind) {
            (Some("decimal"), SchemaType::Bytes) => {
                let number = |name: &str| object.get(name).and_then(Json::as_i64);
                schema.parameters.insert("scale".to_owned(), number("scale").unwrap_or(0).to_string());
                if let Some(precision) = number("precision").filter(|precision| *precision != USUAL_PRECISION) {
                    schema.parameters.insert(PRECISION.to_owned(), precision.to_string());
                }
                logical::DECIMAL
            }
            (Some("date"), SchemaType::Int32) => logical::DATE,
            (Some("time-millis"), SchemaType::Int32) => logical::TIME,
            (Some("timestamp-millis"), SchemaType::Int64) => logical::TIMESTAMP,
            // Connect has no logical types for microseconds, so use the schema names that consumers of change events
            // already know.
            (Some("time-micros"), SchemaType::Int64) if named_microseconds => "io.debezium.time.MicroTime",
            (Some("timestamp-micros"), SchemaType::Int64) if named_microseconds => "io.debezium.time.MicroTimestamp",
            _ => "",
        };
        if let Some(name) = logical_type.filter(|_| !logical::is_logical(logical))
            && (TimeType::of_avro(name, schema.kind).is_some() || (name, schema.kind) == ("uuid", SchemaType::String))
        {
            schema.parameters.insert(LOGICAL_TYPE.to_owned(), name.to_owned());
        }
        if !logical.is_empty() {
            (schema.name, schema.version) = (Some(logical.to_owned()), Some(1));
        }
        if let Some(name) = object.get("connect.name").and_then(Json::as_str) {
            schema.name = Some(name.to_owned());
        }
        if let Some(version) = object.get("connect.version").and_then(Json::as_i64) {
            schema.version = Some(version as i32);
        }
        for (name, value) in object.iter().filter(|(name, _)| name.starts_with(AVRO_ATTRIBUTE)) {
            schema.parameters.extend(value.as_str().map(|value| (name.clone(), value.to_owned())));
        }
        if !self.mapping.connect_meta_data {
            return;
        }
        if let Some(doc) = object.get("connect.doc").and_then(Json::as_str) {
            schema.doc = Some(doc.to_owned());
        }
        for (name, value) in object.get("connect.parameters").and_then(Json::as_object).into_iter().flatten() {
            let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            schema.parameters.insert(name.clone(), value);
        }
    }
}

fn node_of(schema: Schema, form: Form) -> Arc<Node> {
    Arc::new(Node {
        schema: Arc::new(schema),
        form: Arc::new(form),
        default: None,
        aliases: Vec::new(),
        type_aliases: Arc::default(),
    })
}

/// The name of a parameter of the enum with this full name.
pub(super) fn enum_parameter(prefix: &str, name: &str) -> String {
    format!("{prefix}{}", name.rsplit('.').next().unwrap_or(name))
}

/// Avro's name of a type.
pub(super) fn avro_type(kind: SchemaType) -> &'static str {
    match kind {
        SchemaType::Int8 | SchemaType::Int16 | SchemaType::Int32 => "int",
        SchemaType::Int64 => "long",
        SchemaType::Float32 => "float",
        SchemaType::Float64 => "double",
        SchemaType::Boolean => "boolean",
        SchemaType::String => "string",
        SchemaType::Bytes => "bytes",
        SchemaType::Array => "array",
        SchemaType::Map => "map",
        SchemaType::Struct => "record",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        FormatWriter,
        avro::{AvroCodec, AvroOptions, AvroReader, AvroWriter},
        codec::RecordReader,
    };
    use levada_connector_api::Bytes;

    #[test]
    fn what_was_written_is_read_with_its_schema() {
        let plain = |kind| Arc::new(Schema::new(kind));
        let optional = |kind| Arc::new(Schema::new(kind).optional());
        let inner = Arc::new(Schema::structure([("x", plain(SchemaType::Int8))]).named("a.Inner").optional());
        let mut decimal = Schema::new(SchemaType::Bytes).named(logical::DECIMAL);
        decimal.version = Some(1);
        decimal.parameters.insert("scale".into(), "2".into());
        let schema = Arc::new(Schema::structure([
            ("one", inner.clone()),
            ("two", inner.clone()),
            ("price", Arc::new(decimal)),
            ("list", Arc::new(Schema::array(optional(SchemaType::String)))),
            ("map", Arc::new(Schema::map(plain(SchemaType::Int32), plain(SchemaType::Float64)))),
            ("texts", Arc::new(Schema::map(plain(SchemaType::String), optional(SchemaType::Boolean)))),
        ]));
        let value = |number: i64| {
            let none = number % 2 == 0;
            let inner = |number| {
                Value::structure(Arc::new(Schema { optional: false, ..(*inner).clone() }), vec![Value::Int8(number)])
            };
            Value::structure(
                Arc::clone(&schema),
                vec![
                    if none { Value::Null } else { inner(1) },
                    inner(2),
                    Value::Bytes(Bytes::from_static(&[0x04, 0xd2])),
                    Value::Array(vec![Value::string(number.to_string()), Value::Null]),
                    Value::Map(vec![(Value::Int32(1), Value::Float64(0.5))]),
                    Value::Map(vec![(Value::string("k"), Value::Boolean(none))]),
                ],
            )
        };
        for codec in [AvroCodec::Null, AvroCodec::Deflate, AvroCodec::Snappy, AvroCodec::Zstandard] {
            let (mut writer, mut out) = (AvroWriter::new(AvroOptions { codec }), Vec::new());
            for number in 0..5000 {
                writer.write(Some(&schema), &value(number), &mut out).unwrap();
            }
            writer.finish(&mut out).unwrap();
            let mut reader = AvroReader::new(Box::new(std::io::Cursor::new(out.clone()))).unwrap();
            for number in 0..5000 {
                let (found, read) = reader.next().unwrap().unwrap();
                assert_eq!((&found.unwrap(), read), (&schema, value(number)), "{codec:?} {number}");
            }
            assert!(reader.next().unwrap().is_none());
            // Corrupt input causes at worst an error.
            for at in (0..out.len()).step_by(out.len() / 50) {
                let mut damaged = out.clone();
                damaged[at] ^= 0x55;
                if let Ok(mut reader) = AvroReader::new(Box::new(std::io::Cursor::new(damaged))) {
                    while let Ok(Some(_)) = reader.next() {}
                }
            }
        }
    }
}
