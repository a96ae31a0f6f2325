//! Maps a JSON Schema to Connect's model, for JsonSchemaConverter and for `schemaless.schema.file`.

use super::{ENUM, Form, Kind, Node, Object, SCALARS, Times, merged::Merged};
use crate::{FormatError, Result, limits::Expansion};
use indexmap::IndexMap;
use levada_connector_api::{Schema, SchemaType, Value, logical};
use levada_json_schema::JsonNode;
use serde_json::Value as Json;
use std::{collections::HashSet, sync::Arc};

/// Parameter of a struct from a schema file whose object has `"additionalProperties": true`.
const OPEN: &str = "additionalProperties";

// References and unions let a small schema repeat its parts many times, so the planner charges each repetition to an
// `Expansion` (invariant 9). These are the costs. They are estimates in bytes, which bound the work as well as the memory.

/// Inspecting one branch of a `oneOf` or `anyOf`: about a pointer.
const BRANCH_BYTES: usize = 8;
/// One entry in a list that is copied or searched again for each branch or type: a `JsonNode` or a `String`, rounded up.
const ENTRY_BYTES: usize = 32;
/// The memory for each byte of JSON that is copied into a plan. A short value becomes a string or a map entry of its own.
const BYTES_PER_JSON_BYTE: usize = 8;
/// A property's name is kept in the plan, and again in its Connect field.
const COPIES_OF_NAME: usize = 2;

/// The two users of the mapping agree on the structure, and differ in these details.
#[derive(Clone, Copy)]
pub enum Dialect {
    /// For columns: `format` gives dates and timestamps, a property is optional unless required, and a union has one type.
    SchemaFile(Times),
    /// As Confluent's converter: annotations and `connect.*` keywords count, and a union is a struct.
    Converter {
        /// `use.optional.for.nonrequired`.
        optional_unless_required: bool,
        /// `ignore.default.for.nullables`: an optional Connect schema gets no default, which sinks would use for a null.
        keep_nulls: bool,
        /// Reads a `default` as a value of its node; `None` if it does not fit.
        read_default: fn(&Node, &Json) -> Option<Value>,
    },
}

/// The plan of a whole schema. Its depth and its size are bounded (invariant 9).
pub fn plan(root: JsonNode, dialect: Dialect) -> Result<Node> {
    Planner { dialect, expansion: Expansion::default(), enclosing: Vec::new() }.node(&[root], 0)
}

struct Planner {
    dialect: Dialect,
    expansion: Expansion,
    /// The schemas that declare the current part or an enclosing part. If one of them occurs again, the schema is
    /// recursive.
    enclosing: Vec<HashSet<*const Json>>,
}

/// The schema that declares a part of a value, and the schema of that part.
type Part<'a> = (JsonNode<'a>, JsonNode<'a>);

impl Planner {
    fn is_file(&self) -> bool {
        matches!(self.dialect, Dialect::SchemaFile(_))
    }

    /// Charges one step that takes `bytes`, and fails once the schema is too deep or too large.
    fn count(&mut self, depth: usize, bytes: usize) -> Result<()> {
        self.expansion.count(depth, bytes).map_err(|error| FormatError::Config(error.to_string()))
    }

    /// The plan for values that fit all of `schemas`.
    fn node(&mut self, schemas: &[JsonNode], depth: usize) -> Result<Node> {
        let mut merged = Merged::default();
        for schema in schemas {
            self.merge(*schema, &mut merged, depth)?;
        }
        let mut branches = Vec::new();
        self.branches(merged.clone(), &mut branches, depth)?;
        let optional =
            branches.iter().any(|branch| branch.schema.optional) || (self.is_file() && !merged.choices.is_empty());
        branches.retain(|branch| !matches!(branch.form, Form::Null));
        let node = if self.is_file() {
            // Widening compares each branch with the fields of all others.
            self.count(
                depth,
                branches.len() * branches.iter().map(|branch| branch.schema.fields.len()).sum::<usize>(),
            )?;
            branches.into_iter().reduce(Node::widened)
        } else if branches.len() > 1 {
            Some(Node::one_of(branches))
        } else {
            branches.pop()
        };
        let mut node = node.unwrap_or_else(|| Node::optional_string(Form::Null));
        node.edit().optional = optional || matches!(node.form, Form::Null);
        self.set_default(&mut node, &merged)?;
        self.protect_null(&mut node);
        Ok(node)
    }

    fn part(&mut self, parts: &[Part], depth: usize) -> Result<Node> {
        self.enclosing.push(parts.iter().map(|(owner, _)| std::ptr::from_ref(owner.json)).collect());
        let node = self.node(&parts.iter().map(|(_, schema)| *schema).collect::<Vec<_>>(), depth);
        self.enclosing.pop();
        node
    }

    fn merge<'a>(&mut self, schema: JsonNode<'a>, merged: &mut Merged<'a>, depth: usize) -> Result<()> {
        self.count(depth, BRANCH_BYTES * (schema.list("oneOf").len() + schema.list("anyOf").len()))?;
        merged.schemas.push(schema);
        // Branches that only add constraints, such as `required`, do not form a union.
        let shapes = ["type", "properties", "items", "enum", "const", "$ref", "allOf", "anyOf", "oneOf"];
        for branches in [schema.list("oneOf"), schema.list("anyOf")] {
            if branches.iter().any(|branch| shapes.iter().any(|keyword| branch.get(keyword).is_some())) {
                merged.choices.push(branches.iter().map(|json| schema.at(json)).collect());
            }
        }
        let target = schema.target().map_err(FormatError::Config)?;
        let mut others = target.into_iter().chain(schema.list("allOf").iter().map(|json| schema.at(json)));
        others.try_for_each(|other| self.merge(other, merged, depth + 1))
    }

    /// Adds a plan for each type that a value may have. A branch inherits the keywords beside its `oneOf`.
    fn branches(&mut self, mut outer: Merged, found: &mut Vec<Node>, depth: usize) -> Result<()> {
        if let Some(choice) = outer.choices.pop() {
            // Each branch gets its own copy of the schemas and the choices around it.
            let inherited = outer.schemas.len() + outer.choices.iter().map(Vec::len).sum::<usize>();
            for branch in choice {
                self.count(depth, ENTRY_BYTES * inherited)?;
                let mut merged = Merged { schemas: Vec::new(), choices: outer.choices.clone() };
                self.merge(branch, &mut merged, depth + 1)?;
                merged.schemas.extend(&outer.schemas);
                self.branches(merged, found, depth + 1)?;
            }
            return Ok(());
        }

        // Each type gets its own copy of these keywords.
        let copied = ["title", "description", "enum", "const", "type", "connect.parameters"];
        let bytes: usize =
            copied.iter().filter_map(|keyword| outer.get(keyword)).map(|value| value.json.to_string().len()).sum();
        let types = outer.types();
        if types.is_empty() {
            self.count(depth, bytes)?;
            found.push(self.undescribed());
        }
        for name in types {
            self.count(depth, BYTES_PER_JSON_BYTE * bytes + ENTRY_BYTES * outer.schemas.len())?;
            let mut node = match name {
                "null" => Node::optional_string(Form::Null),
                "object" | "array" if self.is_recursive(&outer) => Node::json(),
                "object" => self.object(&outer, depth + 1)?,
                "array" => self.array(&outer, depth + 1)?,
                _ if self.is_file() => column(name, &outer, matches!(self.dialect, Dialect::SchemaFile(Times::Millis))),
                _ => scalar(name, &outer),
            };
            if !self.is_file() && !matches!(node.form, Form::Json) {
                annotate(node.edit(), &outer);
                self.set_default(&mut node, &outer)?;
            }
            found.push(node);
        }
        Ok(())
    }

    fn is_recursive(&self, merged: &Merged) -> bool {
        let mut schemas = merged.schemas.iter().map(|schema| std::ptr::from_ref(schema.json));
        schemas.any(|schema| self.enclosing.iter().any(|owners| owners.contains(&schema)))
    }

    fn undescribed(&self) -> Node {
        let mut node = if self.is_file() { Node::json() } else { Node::optional_string(Form::Free) };
        node.edit().optional = true;
        node
    }

    fn object(&mut self, merged: &Merged, depth: usize) -> Result<Node> {
        let others = part_of(merged, "additionalProperties");
        let mut declared: IndexMap<&str, Vec<Part>> = IndexMap::new();
        for owner in &merged.schemas {
            for (name, schema) in owner.named("properties") {
                self.count(depth, COPIES_OF_NAME * name.len())?;
                declared.entry(name).or_default().push((*owner, schema));
            }
        }
        if let Some(values) = others.filter(|(_, values)| declared.is_empty() && values.json.is_object()) {
            let values = self.part(&[values], depth)?;
            let schema = Schema::map(Arc::new(Schema::new(SchemaType::String)), Arc::clone(&values.schema));
            return Ok(Node::new(schema, Form::Map(Box::new(values))));
        }
        if merged.get("properties").is_none() || (self.is_file() && declared.is_empty()) {
            return Ok(self.undescribed());
        }
        if !self.is_file() {
            declared.sort_by_cached_key(|_, parts| {
                parts.iter().find_map(|(_, schema)| schema.json.get("connect.index")?.as_u64()).unwrap_or(u64::MAX)
            });
        }
        let required = || merged.schemas.iter().flat_map(|schema| schema.list("required")).filter_map(Json::as_str);
        self.count(depth, required().map(|name| ENTRY_BYTES + name.len()).sum())?;
        let lenient = !matches!(self.dialect, Dialect::Converter { optional_unless_required: false, .. });
        let (names, mut properties) = (required().collect::<HashSet<_>>(), IndexMap::new());
        for (name, parts) in declared {
            let mut node = self.part(&parts, depth)?;
            node.edit().optional |= lenient && !names.contains(name);
            self.protect_null(&mut node);
            properties.insert(name.to_owned(), node);
        }
        let allows_others = others.and_then(|(_, others)| others.json.as_bool());
        let required = required().map(str::to_owned).collect();
        let mut node = Node::object(Object { properties, required, open: allows_others != Some(false) });
        if self.is_file() {
            node.edit().name = own(merged, "properties").and_then(|schema| schema.text("title")).map(str::to_owned);
            node.edit().parameters.extend((allows_others == Some(true)).then(|| (OPEN.to_owned(), "true".to_owned())));
        }
        Ok(node)
    }

    fn array(&mut self, merged: &Merged, depth: usize) -> Result<Node> {
        // The items of a tuple have no common type.
        let is_tuple = !self.is_file() && merged.get("prefixItems").is_some();
        let items = part_of(merged, "items").filter(|(_, items)| items.json.is_object() && !is_tuple);
        let part = |name| items.and_then(|(owner, items)| Some((owner, items.get("properties")?.get(name)?)));
        let is_map = !self.is_file() && merged.text("connect.type") == Some("map");
        if let (true, Some(key), Some(value)) = (is_map, part("key"), part("value")) {
            let (key, value) = (self.part(&[key], depth)?, self.part(&[value], depth)?);
            let schema = Schema::map(Arc::clone(&key.schema), Arc::clone(&value.schema));
            return Ok(Node::new(schema, Form::Entries(Box::new([key, value]))));
        }
        let items = self.part(items.as_slice(), depth)?;
        Ok(Node::new(Schema::array(Arc::clone(&items.schema)), Form::Array(Box::new(items))))
    }

    /// JSON Schema allows a default that does not fit its schema. Such a default is ignored.
    fn set_default(&mut self, node: &mut Node, merged: &Merged) -> Result<()> {
        if let (Dialect::Converter { read_default, .. }, Some(default)) = (self.dialect, merged.get("default")) {
            self.count(0, BYTES_PER_JSON_BYTE * default.json.to_string().len())?;
            let value = read_default(node, default.json).filter(|value| !value.is_null());
            value
                .iter()
                .try_for_each(|value| self.expansion.add_value(value))
                .map_err(|error| FormatError::Config(error.to_string()))?;
            node.edit().default.clone_from(&value);
            node.default = value;
        }
        Ok(())
    }

    fn protect_null(&self, node: &mut Node) {
        if node.schema.optional && matches!(self.dialect, Dialect::Converter { keep_nulls: true, .. }) {
            node.edit().default = None;
        }
    }
}

fn part_of<'a>(merged: &Merged<'a>, keyword: &str) -> Option<Part<'a>> {
    merged.schemas.iter().find_map(|owner| Some((*owner, owner.get(keyword)?)))
}

/// The first schema that has `keyword` and no `$ref`. In a schema file, only its annotations name or change a column's type.
fn own<'a>(merged: &Merged<'a>, keyword: &str) -> Option<JsonNode<'a>> {
    merged.schemas.iter().copied().find(|schema| schema.get(keyword).is_some() && schema.get("$ref").is_none())
}

fn plain_type(name: &str) -> SchemaType {
    match name {
        "boolean" => SchemaType::Boolean,
        "integer" => SchemaType::Int64,
        "number" => SchemaType::Float64,
        _ => SchemaType::String,
    }
}

/// A scalar of a schema file.
fn column(name: &str, merged: &Merged, is_in_millis: bool) -> Node {
    let named = |kind, name: &str| Schema { version: Some(1), ..Schema::new(kind).named(name) };
    let schema = match (name, own(merged, "type").and_then(|schema| schema.text("format"))) {
        ("string", Some("date-time")) if is_in_millis => named(SchemaType::Int64, logical::TIMESTAMP),
        ("string", Some("date-time")) => Schema { optional: false, ..Kind::Instant.schema() },
        ("string", Some("date")) => named(SchemaType::Int32, logical::DATE),
        _ => Schema::new(plain_type(name)),
    };
    Node::new(schema, Form::Scalar)
}

/// A scalar of the converter.
fn scalar(name: &str, merged: &Merged) -> Node {
    let exact = SCALARS.iter().find(|(.., connect_type)| merged.text("connect.type") == Some(*connect_type));
    let mut schema = Schema::new(exact.map_or(plain_type(name), |(kind, ..)| *kind));
    let symbols: HashSet<String> = merged.allowed_values().iter().filter_map(Json::as_str).map(str::to_owned).collect();
    if schema.kind != SchemaType::String || symbols.is_empty() {
        return Node::new(schema, Form::Scalar);
    }
    schema.parameters.insert(ENUM.to_owned(), String::new());
    schema.parameters.extend(symbols.iter().map(|symbol| (format!("{ENUM}.{symbol}"), symbol.clone())));
    Node::new(schema, Form::Enum(symbols))
}

fn annotate(schema: &mut Schema, merged: &Merged) {
    schema.name = merged.text("title").map(str::to_owned);
    schema.doc = merged.text("description").map(str::to_owned);
    schema.version = merged.get("connect.version").and_then(|version| version.json.as_i64()?.try_into().ok());
    let parameters = merged.get("connect.parameters").and_then(|all| all.json.as_object()).into_iter().flatten();
    schema.parameters.extend(parameters.filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned()))));
}
