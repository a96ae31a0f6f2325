//! The plan of a JSON Schema: Connect's schema, with the form that each part has in JSON.

use crate::embedded_json;
use indexmap::IndexMap;
use levada_connector_api::{Schema, SchemaType, Value};
use std::{collections::HashSet, sync::Arc};

/// Name of the struct that stands for a union. Each branch is a field, and one field is set.
pub const ONE_OF: &str = "io.confluent.connect.json.OneOf";
/// The parameter of a string that is an enum. Each symbol is a further parameter, with the suffix `.SYMBOL`.
pub const ENUM: &str = "io.confluent.connect.json.Enum";

/// Connect's types that need `connect.type`, with their `type` and their `connect.type`.
pub const SCALARS: [(SchemaType, &str, &str); 7] = [
    (SchemaType::Int8, "integer", "int8"),
    (SchemaType::Int16, "integer", "int16"),
    (SchemaType::Int32, "integer", "int32"),
    (SchemaType::Int64, "integer", "int64"),
    (SchemaType::Float32, "number", "float32"),
    (SchemaType::Float64, "number", "float64"),
    (SchemaType::Bytes, "string", "bytes"),
];

/// A part of a JSON Schema.
#[derive(Debug)]
pub struct Node {
    /// Connect's schema.
    pub schema: Arc<Schema>,
    /// How a value is represented in JSON.
    pub form: Form,
    /// The value of a missing property. Connect's schema may omit it, so that it does not replace an explicit null.
    pub default: Option<Value>,
}

/// How a value is represented in JSON.
#[derive(Debug)]
pub enum Form {
    /// Always null.
    Null,
    /// A string, a number or a boolean.
    Scalar,
    /// One of these strings.
    Enum(HashSet<String>),
    /// The schema does not describe the value, so Connect gets the JSON as a plain string.
    Free,
    /// Connect's schemas cannot describe the value, so it is [`embedded_json`].
    Json,
    /// An array.
    Array(Box<Node>),
    /// A map as an object.
    Map(Box<Node>),
    /// A map as a list of objects with `key` and `value`.
    Entries(Box<[Node; 2]>),
    /// An object with known properties.
    Object(Object),
    /// One of several types.
    Union(Vec<Node>),
}

/// An object with known properties.
#[derive(Debug)]
pub struct Object {
    /// In the order of the struct's fields.
    pub properties: IndexMap<String, Node>,
    /// The names in `required`.
    pub required: Vec<String>,
    /// Whether other properties are allowed.
    pub open: bool,
}

impl Node {
    pub(super) fn new(schema: Schema, form: Form) -> Self {
        Self { schema: Arc::new(schema), form, default: None }
    }

    pub(super) fn optional_string(form: Form) -> Self {
        Self::new(Schema::new(SchemaType::String).optional(), form)
    }

    pub(super) fn json() -> Self {
        Self::new(embedded_json::schema(), Form::Json)
    }

    pub(super) fn object(object: Object) -> Self {
        let fields = object.properties.iter().map(|(name, node)| (name, Arc::clone(&node.schema)));
        Self::new(Schema::structure(fields), Form::Object(object))
    }

    /// A struct with a field for each branch.
    pub(super) fn one_of(mut branches: Vec<Self>) -> Self {
        let fields = branches.iter_mut().enumerate().map(|(index, branch)| {
            // Remove the default, because it would make the branch appear to be set.
            (branch.edit().optional, branch.edit().default) = (true, None);
            (format!("{ONE_OF}.field.{index}"), Arc::clone(&branch.schema))
        });
        Self::new(Schema::structure(fields).named(ONE_OF), Form::Union(branches))
    }

    /// A single type for the values of both nodes, as a column requires. Two objects merge their properties, and
    /// different types become JSON.
    pub(super) fn widened(self, other: Self) -> Self {
        let optional = self.schema.optional || other.schema.optional;
        let is_number =
            |schema: &Schema| schema.name.is_none() && matches!(schema.kind, SchemaType::Int64 | SchemaType::Float64);
        let mut node = match (self.form, other.form) {
            (Form::Object(one), Form::Object(other)) => Self::object(one.widened(other)),
            (Form::Array(one), Form::Array(other)) => {
                let item = one.widened(*other);
                Self::new(Schema::array(Arc::clone(&item.schema)), Form::Array(Box::new(item)))
            }
            (form, _) if (*self.schema).clone().optional() == (*other.schema).clone().optional() => {
                Self { form, ..self }
            }
            _ if is_number(&self.schema) && is_number(&other.schema) => {
                Self::new(Schema::new(SchemaType::Float64), Form::Scalar)
            }
            _ => Self::json(),
        };
        node.edit().optional = optional;
        node
    }

    /// The schema, for modification.
    pub fn edit(&mut self) -> &mut Schema {
        Arc::make_mut(&mut self.schema)
    }

    /// How well an object with these properties fits; a union tries its best branch first.
    pub fn score<'a>(&self, names: impl Iterator<Item = &'a str>) -> usize {
        match &self.form {
            Form::Object(object) => 2 * names.filter(|name| object.properties.contains_key(*name)).count() + 1,
            // These forms keep every property, so only an object that declares all the properties scores higher.
            Form::Map(_) | Form::Free | Form::Json => 2 * names.count(),
            _ => 1,
        }
    }
}

impl Object {
    /// A property that only one of the two has becomes optional.
    fn widened(mut self, other: Self) -> Self {
        for (name, node) in &mut self.properties {
            if !node.schema.optional && !other.properties.contains_key(name) {
                node.edit().optional = true;
            }
        }
        for (name, mut node) in other.properties {
            if let Some(known) = self.properties.get_mut(&name) {
                *known = std::mem::replace(known, Node::json()).widened(node);
            } else {
                node.edit().optional = true;
                self.properties.insert(name, node);
            }
        }
        Self { required: Vec::new(), open: self.open || other.open, ..self }
    }
}
