//! Derives the schema of an expression's result from the schemas of a record, never from its values, so that all records of one
//! schema get the same result schema.

use crate::{
    decimal::Decimal,
    error::{ExpressionError, Fault},
    functions::Returns,
    kind::{Kind, decimal_schema, logical_schema, timestamp_schema},
    tree::{Binary, Binding, LoopKind, Node, Op, Variable},
    val::{List, Val},
};
use levada_connector_api::{Schema, SchemaType};
use levada_formats::time_type::Encoding;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(crate) enum Type {
    Known(Arc<Schema>),
    /// A double literal, with the scale that it has as an operand of a decimal.
    DoubleLiteral(i32),
    /// A decimal whose scale depends on the values.
    Decimal,
    Null,
    Unknown,
    /// It reads a field that the schema lacks.
    Missing(ExpressionError),
}

fn known(schema: Schema) -> Type {
    Type::Known(Arc::new(schema))
}

fn plain(kind: SchemaType) -> Type {
    known(Schema::new(kind).optional())
}

fn duration() -> Type {
    known(logical_schema(SchemaType::Int64, "io.debezium.time.MicroDuration", true))
}

fn decimal(scale: Option<i32>) -> Type {
    scale.map_or(Type::Decimal, |scale| known(decimal_schema(scale)))
}

fn list_of(element: &Type) -> Type {
    element.field_schema(None).map_or(Type::Unknown, |element| known(Schema::array(element)))
}

impl Type {
    pub(crate) fn kind(&self) -> Option<Kind> {
        match self {
            Self::Known(schema) => Some(Kind::of(schema)),
            Self::DoubleLiteral(_) => Some(Kind::Double),
            Self::Decimal => Some(Kind::Decimal(None)),
            Self::Null | Self::Unknown | Self::Missing(_) => None,
        }
    }

    /// The scale of a number when it is an operand of a decimal.
    fn scale(&self) -> Option<i32> {
        match (self, self.kind()?) {
            (Self::DoubleLiteral(scale), _) => Some(*scale),
            (_, Kind::Int) => Some(0),
            (_, Kind::Decimal(scale)) => scale,
            _ => None,
        }
    }

    /// Debezium's struct for a decimal that carries its own scale.
    fn is_variable_scale(&self) -> bool {
        matches!(self, Self::Known(_)) && self.kind() == Some(Kind::Decimal(None))
    }

    /// The schema for a field of this type. That is the field's `current` schema if it can hold the type, and otherwise
    /// a new optional schema.
    pub(crate) fn field_schema(&self, current: Option<&Arc<Schema>>) -> Option<Arc<Schema>> {
        let holds = |current: &&Arc<Schema>| match (Kind::of(current), self.kind()) {
            (Kind::Decimal(None), Some(Kind::Int | Kind::Double | Kind::Decimal(_))) => true,
            (Kind::Decimal(Some(scale)), Some(_)) => self.scale().is_some_and(|needed| needed <= scale),
            (Kind::Decimal(Some(_)), None) => matches!(self, Self::Null),
            (_, None) | (Kind::Double, Some(Kind::Int)) => true,
            (Kind::List | Kind::Map, _) => false,
            // A computed string need not be a valid UUID, enum or JSON document.
            (Kind::String, _) if current.name.is_some() => {
                matches!(self, Self::Known(found) if found.name == current.name)
            }
            (Kind::Timestamp(Encoding::Days), Some(found)) => found == Kind::Timestamp(Encoding::Days),
            (current, Some(found)) => current.name() == found.name(),
        };
        let optional = |schema: &Schema| Arc::new(Schema { optional: true, default: None, ..schema.clone() });
        match (current.filter(holds), self) {
            (Some(current), Self::Null) => Some(optional(current)),
            (Some(current), _) => Some(Arc::clone(current)),
            (None, Self::Known(schema)) => Some(optional(schema)),
            (None, Self::DoubleLiteral(_)) => Some(optional(&Schema::new(SchemaType::Float64))),
            (None, _) => None,
        }
    }

    /// The type of a list's elements, or of a map's keys.
    fn element(&self) -> Self {
        let Self::Known(schema) = self else { return Self::Unknown };
        let element = match schema.kind {
            SchemaType::Array => schema.value_schema.clone(),
            SchemaType::Struct => return plain(SchemaType::String),
            _ => schema.key_schema.clone(),
        };
        element.map_or(Self::Unknown, Self::Known)
    }
}

pub(crate) fn infer(node: &Node, key: Option<&Arc<Schema>>, value: Option<&Arc<Schema>>) -> Type {
    Inference { key, value, locals: Vec::new(), missing: None }.infer(node)
}

pub(crate) fn missing_field(node: &Node, key: Option<&Arc<Schema>>, value: &Arc<Schema>) -> Option<ExpressionError> {
    let mut inference = Inference { key, value: Some(value), locals: Vec::new(), missing: None };
    inference.infer(node);
    inference.missing
}

/// Whether the schemas determine the types of all `nodes`, which lie inside the macros of `bindings`.
pub(crate) fn are_known(
    nodes: &[&Node],
    bindings: &[Binding<'_>],
    key: Option<&Arc<Schema>>,
    value: Option<&Arc<Schema>>,
) -> bool {
    let mut inference = Inference { key, value, locals: Vec::new(), missing: None };
    for binding in bindings {
        let local = inference.local(*binding);
        inference.locals.push(local);
    }
    nodes.iter().all(|node| inference.infer(node).kind().is_some())
}

/// An optional has the type of its value, as it does when it is stored.
struct Inference<'a> {
    key: Option<&'a Arc<Schema>>,
    value: Option<&'a Arc<Schema>>,
    locals: Vec<Type>,
    /// The first read of a field that its schema lacks.
    missing: Option<ExpressionError>,
}

impl Inference<'_> {
    fn infer(&mut self, node: &Node) -> Type {
        let of = |schema: Option<&Arc<Schema>>| schema.cloned().map_or(Type::Unknown, Type::Known);
        match &node.op {
            Op::Constant(value) => constant(value),
            Op::Variable(Variable::Key) => of(self.key),
            Op::Variable(Variable::Value) => of(self.value),
            Op::Variable(Variable::Topic) => plain(SchemaType::String),
            Op::Variable(Variable::Partition) => plain(SchemaType::Int32),
            Op::Variable(Variable::Timestamp) => known(timestamp_schema()),
            Op::Variable(Variable::Headers) | Op::Map(_) => Type::Unknown,
            Op::Local(index) => self.locals.get(*index).cloned().unwrap_or(Type::Unknown),
            Op::Field(operand, name) => {
                let found = member(self.infer(operand), Some(name), node);
                if let Type::Missing(error) = &found {
                    self.missing.get_or_insert_with(|| error.clone());
                }
                found
            }
            Op::Has(..) | Op::Not(_) | Op::Logical(..) | Op::Matches(..) => plain(SchemaType::Boolean),
            Op::Conditional(operands) => common(self.infer(&operands[1]), self.infer(&operands[2])),
            Op::Binary(Binary::Index | Binary::OptionalIndex, operands) => {
                let name = if let Op::Constant(Val::String(name)) = &operands[1].op { Some(&**name) } else { None };
                member(self.infer(&operands[0]), name, node)
            }
            Op::Binary(
                binary @ (Binary::Add | Binary::Subtract | Binary::Multiply | Binary::Divide | Binary::Remainder),
                operands,
            ) => arithmetic(*binary, self.infer(&operands[0]), self.infer(&operands[1])),
            Op::Binary(..) => plain(SchemaType::Boolean),
            Op::IfPresent(optional) => self.infer(optional),
            Op::OrElse(_, operands) => common(self.infer(&operands[0]), self.infer(&operands[1])),
            Op::Bind(_, operands) => self.within(Binding::Value(&operands[0]), &operands[1]),
            Op::Call(function, arguments) => self.call(function.returns, arguments),
            Op::List(items) => list_of(&items.iter().map(|item| self.infer(item)).fold(Type::Null, common)),
            Op::Loop(iteration) if iteration.kind == LoopKind::Collect => {
                let elements = Binding::Elements(&iteration.range);
                list_of(&match &iteration.result {
                    Some(result) => self.within(elements, result),
                    None => self.local(elements),
                })
            }
            Op::Loop(_) => plain(SchemaType::Boolean),
        }
    }

    fn local(&mut self, binding: Binding<'_>) -> Type {
        match binding {
            Binding::Elements(range) => self.infer(range).element(),
            Binding::Value(source) => self.infer(source),
        }
    }

    /// The type of a macro's body.
    fn within(&mut self, binding: Binding<'_>, body: &Node) -> Type {
        let local = self.local(binding);
        self.locals.push(local);
        let result = self.infer(body);
        self.locals.pop();
        result
    }

    fn call(&mut self, returns: Returns, arguments: &[Node]) -> Type {
        let first = arguments.first().map_or(Type::Unknown, |argument| self.infer(argument));
        match (returns, first.kind()) {
            (Returns::Dynamic, _) => Type::Unknown,
            (Returns::Nothing, _) => Type::Null,
            (Returns::Common, Some(Kind::List)) => first.element(),
            (Returns::Common, _) => arguments.iter().skip(1).map(|argument| self.infer(argument)).fold(first, common),
            (Returns::Bool, _) => plain(SchemaType::Boolean),
            (Returns::Int, _) | (Returns::Argument | Returns::Rounded, Some(Kind::Int)) => plain(SchemaType::Int64),
            (Returns::Double, _) | (Returns::Rounded, Some(Kind::Double)) => plain(SchemaType::Float64),
            (Returns::String, _) => plain(SchemaType::String),
            (Returns::Strings, _) => list_of(&plain(SchemaType::String)),
            (Returns::Bytes, _) => plain(SchemaType::Bytes),
            (Returns::Timestamp, Some(Kind::Timestamp(_))) | (Returns::Decimal, Some(Kind::Decimal(_))) => first,
            (Returns::Timestamp, _) => known(timestamp_schema()),
            (Returns::Duration, _) | (Returns::Argument, Some(Kind::Duration(_))) => duration(),
            (Returns::Decimal, _) => decimal(first.scale()),
            (Returns::Argument, Some(Kind::Decimal(Some(scale)))) => decimal(Some(scale)),
            (Returns::Rounded, Some(Kind::Decimal(_))) => decimal(match arguments.get(1).map(|places| &places.op) {
                None => Some(0),
                Some(Op::Constant(Val::Int(places))) => u16::try_from(*places.max(&0)).ok().map(i32::from),
                Some(_) => None,
            }),
            (Returns::Argument | Returns::Rounded | Returns::Unchanged, _) => first,
        }
    }
}

fn constant(value: &Val<'_>) -> Type {
    match value {
        Val::Null => Type::Null,
        Val::Bool(_) => plain(SchemaType::Boolean),
        Val::Int(_) => plain(SchemaType::Int64),
        Val::Double(number) => Decimal::from_double(*number)
            .map_or_else(|_| plain(SchemaType::Float64), |exact| Type::DoubleLiteral(exact.scale())),
        Val::Decimal(number) => decimal(Some(number.scale().max(0))),
        Val::String(_) | Val::Type(_) => plain(SchemaType::String),
        Val::Bytes(_) => plain(SchemaType::Bytes),
        Val::Timestamp(_) => known(timestamp_schema()),
        Val::Duration(_) => duration(),
        Val::List(List::Built(items)) => list_of(&items.iter().map(constant).fold(Type::Null, common)),
        Val::List(_) | Val::Map(_) | Val::Optional(_) | Val::Unavailable(_) => Type::Unknown,
    }
}

/// The type of a struct's field, a map's value or a list's element.
fn member(container: Type, name: Option<&str>, node: &Node) -> Type {
    match (&container, name) {
        (Type::Known(schema), Some(name)) if schema.kind == SchemaType::Struct => match schema.field(name) {
            Some((_, field)) => Type::Known(Arc::clone(&field.schema)),
            None => Type::Missing(Fault::NoField(name.to_owned()).at(node.position)),
        },
        (Type::Known(schema), _) => schema.value_schema.clone().map_or(Type::Unknown, Type::Known),
        (Type::Missing(_), _) => container,
        _ => Type::Unknown,
    }
}

/// The type that holds the values of both.
fn common(left: Type, right: Type) -> Type {
    match (&left, &right) {
        // A branch that reads a missing field never yields a value.
        (_, Type::Missing(_)) => return left,
        (Type::Null | Type::Missing(_), _) => return right,
        (_, Type::Null) => return left,
        (Type::DoubleLiteral(left), Type::DoubleLiteral(right)) => return Type::DoubleLiteral(*left.max(right)),
        (Type::Known(_), Type::Known(_)) if left.field_schema(None) == right.field_schema(None) => return left,
        _ => {}
    }
    match (left.kind(), right.kind()) {
        (Some(Kind::String), Some(Kind::String)) => plain(SchemaType::String),
        (Some(Kind::Bool), Some(Kind::Bool)) => plain(SchemaType::Boolean),
        (Some(Kind::Bytes), Some(Kind::Bytes)) => plain(SchemaType::Bytes),
        (Some(Kind::Duration(_)), Some(Kind::Duration(_))) => duration(),
        (Some(Kind::Timestamp(one)), Some(Kind::Timestamp(other))) => {
            // The finer unit can represent both values.
            if one.unit_nanos() <= other.unit_nanos() { left } else { right }
        }
        _ => number(Binary::Add, left, right),
    }
}

fn arithmetic(binary: Binary, left: Type, right: Type) -> Type {
    match (left.kind(), right.kind()) {
        _ if matches!(left, Type::Missing(_)) => left,
        _ if matches!(right, Type::Missing(_)) => right,
        (Some(Kind::String), _) | (_, Some(Kind::String)) => plain(SchemaType::String),
        (Some(Kind::Bytes), _) | (_, Some(Kind::Bytes)) => plain(SchemaType::Bytes),
        (Some(Kind::List), Some(Kind::List)) => list_of(&common(left.element(), right.element())),
        (Some(Kind::Timestamp(_)), Some(Kind::Timestamp(_))) | (Some(Kind::Duration(_)), Some(Kind::Duration(_))) => {
            duration()
        }
        (Some(Kind::Timestamp(Encoding::Days)), Some(Kind::Duration(_)))
        | (Some(Kind::Duration(_)), Some(Kind::Timestamp(Encoding::Days))) => known(timestamp_schema()),
        (Some(Kind::Timestamp(_)), Some(Kind::Duration(_))) => left,
        (Some(Kind::Duration(_)), Some(Kind::Timestamp(_))) => right,
        _ => number(binary, left, right),
    }
}

fn number(binary: Binary, left: Type, right: Type) -> Type {
    match (left.kind(), right.kind()) {
        (Some(Kind::Int), Some(Kind::Int)) => plain(SchemaType::Int64),
        (Some(Kind::Int | Kind::Double), Some(Kind::Int | Kind::Double)) => plain(SchemaType::Float64),
        (Some(Kind::Int | Kind::Double | Kind::Decimal(_)), Some(Kind::Int | Kind::Double | Kind::Decimal(_))) => {
            let scales = left.scale().zip(right.scale());
            match binary {
                _ if left.is_variable_scale() => left,
                _ if right.is_variable_scale() => right,
                Binary::Divide => Type::Decimal,
                Binary::Multiply => decimal(scales.and_then(|(left, right)| left.checked_add(right))),
                _ => decimal(scales.map(|(left, right)| left.max(right))),
            }
        }
        _ => Type::Unknown,
    }
}
