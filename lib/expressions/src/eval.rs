//! A compiled [`Expression`], and its evaluation over one record within a budget of steps.

use crate::{ConnectRecord, Part, unavailable};
use crate::{
    compile,
    condition::RecordView,
    error::{ExpressionError, Fault, Position},
    infer::{self, Type},
    kind::Kind,
    operators, output, time,
    tree::{Binary, BindKind, Binding, Loop, LoopKind, Node, Op, Variable},
    val::{List, Map, Val},
};
use levada_connector_api::{Header, Schema, Value};
use levada_formats::{time_type::Encoding, unavailable::Placeholder};
use std::{
    borrow::Cow,
    cell::Cell,
    sync::{Arc, Mutex, PoisonError},
};

/// The budget of one evaluation. An operation, an element of a list and 64 bytes of a string each take one step.
pub(crate) const MAX_STEPS: usize = 1_000_000;
/// Levels of a value that a comparison or a copy descends.
pub(crate) const MAX_VALUE_DEPTH: usize = 100;
/// Steps for deriving the types of two operands.
const INFERENCE_STEPS: usize = 100;

type Evaluated<T> = Result<T, ExpressionError>;

/// The language that an expression is written in. A script is accepted if it parses as CEL and uses only constructs
/// that have the same meaning in CEL. The script language's rules for null and for string concatenation still apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// The Common Expression Language.
    Cel,
    /// A Groovy script of Debezium's transforms.
    Groovy,
    /// A JavaScript script of Debezium's transforms.
    JavaScript,
}

/// The state of one evaluation that operators and functions need.
pub(crate) struct Context {
    pub(crate) dialect: Dialect,
    /// Whether a number with more digits than a double was read. The record's sink then accepts such a result too.
    pub(crate) has_long_numbers: Cell<bool>,
    steps: usize,
    /// How the record marks its unavailable values: with a placeholder, and by their names.
    unavailable: Option<(Arc<Placeholder>, Vec<String>)>,
}

impl Context {
    pub(crate) fn new(dialect: Dialect) -> Self {
        Self { dialect, has_long_numbers: Cell::new(false), steps: 0, unavailable: None }
    }

    pub(crate) fn of<R: ConnectRecord>(record: &R, dialect: Dialect, placeholder: &Arc<Placeholder>) -> Self {
        let listed = unavailable::listed(record).into_iter().map(str::to_owned).collect();
        Self { unavailable: Some((Arc::clone(placeholder), listed)), ..Self::new(dialect) }
    }

    /// Whether a field stands in for a value that the CDC source did not receive.
    pub(crate) fn is_unavailable(&self, name: &str, value: &Value) -> bool {
        self.unavailable.as_ref().is_some_and(|(placeholder, listed)| {
            placeholder.is(value) || (listed.iter().any(|listed| listed == name) && unavailable::is_blank(value))
        })
    }

    pub(crate) fn charge(&mut self, steps: usize) -> Result<(), Fault> {
        self.steps = self.steps.saturating_add(steps);
        if self.steps > MAX_STEPS { Err(Fault::TooManySteps) } else { Ok(()) }
    }

    pub(crate) fn charged<'a>(&mut self, value: Val<'a>) -> Result<Val<'a>, Fault> {
        self.charge(value.steps()).map(|()| value)
    }
}

#[derive(Clone, Copy)]
enum Parts<'a> {
    Connect {
        key: (&'a Value, Option<&'a Arc<Schema>>),
        value: (&'a Value, Option<&'a Arc<Schema>>),
        headers: &'a [Header],
    },
    Json(&'a RecordView<'a>),
    /// There is no record, because constants are being folded.
    None,
}

struct Evaluator<'a> {
    topic: &'a str,
    partition: Option<i32>,
    timestamp: Option<i64>,
    parts: Parts<'a>,
    locals: Vec<Val<'a>>,
    /// Where each local gets its values.
    bindings: Vec<Binding<'a>>,
    context: Context,
    /// Whether the operand of a `has` is being evaluated.
    is_guarded: bool,
    reported: Option<&'a Mutex<Vec<String>>>,
}

/// A compiled expression.
#[derive(Clone, Debug)]
pub struct Expression {
    root: Node,
    dialect: Dialect,
    placeholder: Arc<Placeholder>,
    /// The subjects of the warnings that have been logged.
    reported: Arc<Mutex<Vec<String>>>,
}

impl Expression {
    /// Compiles an expression. If its type is known without a record, it must be `expected`.
    pub fn compile(source: &str, dialect: Dialect, expected: Option<Kind>) -> Evaluated<Self> {
        let root = compile::compile(source, dialect)?;
        if let (Some(expected), Some(found)) = (expected, infer::infer(&root, None, None).kind())
            && expected != found
        {
            return Err(Fault::result(expected.name(), found.name()).at(root.position));
        }
        Ok(Self { root, dialect, placeholder: Arc::default(), reported: Arc::default() })
    }

    /// Sets the text by which the connector's records mark an unavailable value.
    pub fn set_placeholder(&mut self, placeholder: &Arc<Placeholder>) {
        self.placeholder = Arc::clone(placeholder);
    }

    /// Whether the result is a string for any record.
    pub fn is_string(&self) -> bool {
        infer::infer(&self.root, None, None).kind() == Some(Kind::String)
    }

    /// Whether everything that the expression may read from the record is unavailable, or is the same in all events of
    /// a row.
    pub fn reads_only_unavailable<R: ConnectRecord>(&self, record: &R) -> bool {
        let (mut evaluator, mut pending) = (Evaluator::of(record, self), vec![&self.root]);
        while let Some(node) = pending.pop() {
            let is_unchanged = match &node.op {
                Op::Has(parent, name) if parent.is_path() => {
                    let field = evaluator.eval(parent).map(|parent| evaluator.optional_field(&parent, name, node));
                    matches!(field.map(|field| field.map(Val::unwrapped)), Ok(Ok(Val::Unavailable(_))))
                }
                _ if node.is_path() => {
                    let root = std::iter::successors(Some(node), |node| node.operands().first().copied()).last();
                    root.is_some_and(|root| matches!(root.op, Op::Variable(Variable::Key | Variable::Topic)))
                        || matches!(evaluator.eval(node).map(Val::unwrapped), Ok(Val::Unavailable(_)))
                }
                _ => {
                    pending.extend(node.operands());
                    true
                }
            };
            if !is_unchanged {
                return false;
            }
        }
        true
    }

    /// The result, which must be a boolean.
    pub fn test<R: ConnectRecord>(&self, record: &R) -> Evaluated<bool> {
        Evaluator::of(record, self).boolean(&self.root)
    }

    pub(crate) fn paths(&self, part: Part) -> Vec<Vec<&str>> {
        self.root.paths_in(match part {
            Part::Key => Variable::Key,
            Part::Value => Variable::Value,
        })
    }

    pub(crate) fn test_view(&self, view: &RecordView<'_>) -> Evaluated<bool> {
        let RecordView { topic, partition, timestamp, .. } = *view;
        Evaluator { topic, partition, timestamp, ..Evaluator::new(Parts::Json(view), self.dialect) }.boolean(&self.root)
    }

    /// The result, which must be a string or null.
    pub fn string<'a, R: ConnectRecord>(&'a self, record: &'a R) -> Evaluated<Option<Cow<'a, str>>> {
        match Evaluator::of(record, self).eval(&self.root)?.unwrapped() {
            Val::Null => Ok(None),
            Val::Type(name) => Ok(Some(Cow::Borrowed(name))),
            Val::String(text) => Ok(Some(text)),
            other => Err(Fault::result("string", other.type_name()).at(self.root.position)),
        }
    }

    /// The result as a value of `schema`, or as a value without a schema.
    pub fn value<R: ConnectRecord>(&self, record: &R, schema: Option<&Arc<Schema>>) -> Evaluated<Value> {
        let mut evaluator = Evaluator::of(record, self);
        let result = evaluator.eval(&self.root)?;
        output::to_connect(&result, schema, &mut evaluator.context, 0).map_err(|fault| fault.at(self.root.position))
    }

    /// The result as a value without a schema, after conversion to a declared type.
    pub fn schemaless_value<R: ConnectRecord>(&self, record: &R, declared: &Arc<Schema>) -> Evaluated<Value> {
        let mut evaluator = Evaluator::of(record, self);
        let result = evaluator.eval(&self.root)?;
        let context = &mut evaluator.context;
        let typed =
            output::to_connect(&result, Some(declared), context, 0).map_err(|fault| fault.at(self.root.position))?;

        let Kind::Decimal(_) = Kind::of(declared) else { return Ok(typed) };
        Val::from_connect(&typed, Some(declared), self.dialect)
            .and_then(|decimal| output::to_connect(&decimal, None, context, 0))
            .map_err(|fault| fault.at(self.root.position))
    }

    /// The schema of a field that holds the results for all records of these schemas, if it can be derived. A field that is
    /// replaced keeps its `current` schema if the results fit it.
    pub fn schema(
        &self,
        key: Option<&Arc<Schema>>,
        value: &Arc<Schema>,
        current: Option<&Arc<Schema>>,
    ) -> Evaluated<Option<Arc<Schema>>> {
        match infer::infer(&self.root, key, Some(value)) {
            Type::Missing(error) => Err(error),
            found => Ok(found.field_schema(current)),
        }
    }

    /// The first field that the result depends on and the schemas lack, even if `has` guards it.
    pub fn missing_field(&self, key: Option<&Arc<Schema>>, value: &Arc<Schema>) -> Option<ExpressionError> {
        infer::missing_field(&self.root, key, value)
    }
}

/// The value of a node that reads no variable, unless it is a list or a map.
pub(crate) fn constant(node: &Node, dialect: Dialect) -> Evaluated<Option<Val<'static>>> {
    Ok(Evaluator::new(Parts::None, dialect).eval(node)?.to_constant())
}

impl<'a> Evaluator<'a> {
    fn new(parts: Parts<'a>, dialect: Dialect) -> Self {
        let context = Context::new(dialect);
        Self {
            topic: "",
            partition: None,
            timestamp: None,
            parts,
            locals: Vec::new(),
            bindings: Vec::new(),
            context,
            is_guarded: false,
            reported: None,
        }
    }

    fn of<R: ConnectRecord>(record: &'a R, expression: &'a Expression) -> Self {
        let part = |part| {
            let (schema, value) = record.part(part);
            (value, schema.as_ref())
        };
        let parts = Parts::Connect { key: part(Part::Key), value: part(Part::Value), headers: record.headers() };
        let (topic, partition, timestamp) = (&**record.topic(), record.partition(), record.timestamp());
        let reported = Some(&*expression.reported);
        let context = Context::of(record, expression.dialect, &expression.placeholder);
        Self { topic, partition, timestamp, context, reported, ..Self::new(parts, expression.dialect) }
    }

    /// Whether a warning about `subject` has yet to be logged for this expression.
    fn is_first_report(&self, subject: &str) -> bool {
        let Some(reported) = self.reported else { return false };
        let mut reported = reported.lock().unwrap_or_else(PoisonError::into_inner);
        let is_first = !reported.iter().any(|known| known == subject);
        if is_first {
            reported.push(subject.to_owned());
        }
        is_first
    }

    /// Warns once for each unknown field. `has` and `.?` would otherwise hide a typo or a renamed column, and a mask
    /// that they guard would silently leak data.
    #[cold]
    fn report_unknown_field(&self, name: &str, position: Position) {
        if self.is_first_report(name) {
            tracing::warn!(
                topic = self.topic,
                "has() or .? at line {}, column {} of a CEL expression finds nothing, because the record's schema has no field \
                 {name}; check for a typo or a renamed column",
                position.line,
                position.column
            );
        }
    }

    /// Handles a comparison of values whose types are never equal. That is an error if the schemas determine both
    /// types, because it then holds for every record. Debezium's scripts keep their result, with a warning.
    #[cold]
    fn check_types(
        &mut self,
        node: &Node,
        binary: Binary,
        (left, right): (&'static str, &'static str),
    ) -> Result<(), Fault> {
        let (key, value) = match self.parts {
            Parts::Connect { key, value, .. } => (key.1, value.1),
            Parts::Json(_) => (None, None),
            Parts::None => return Ok(()),
        };
        self.context.charge(INFERENCE_STEPS)?;
        if !infer::are_known(&node.operands(), &self.bindings, key, value) {
            return Ok(());
        }
        if self.context.dialect == Dialect::Cel {
            return Err(Fault::NeverEqual { operation: binary.symbol(), left, right });
        }
        let Position { line, column } = node.position;
        if self.is_first_report(&format!("{line}:{column}")) {
            tracing::warn!(
                topic = self.topic,
                "line {line}, column {column} of a script compares {left} with {right}, which are never equal"
            );
        }
        Ok(())
    }

    fn binary(
        &mut self,
        node: &'a Node,
        binary: Binary,
        [left, right]: &'a [Node; 2],
    ) -> Evaluated<Result<Val<'a>, Fault>> {
        let (container, operand) = (self.eval(left)?, self.eval(right)?);
        if let (Binary::OptionalIndex, Op::Constant(Val::String(name))) = (binary, &right.op) {
            return Ok(self.optional_field(&container, name, node));
        }
        let result = operators::apply(binary, &container, &operand, &mut self.context);
        let is_unequal = matches!(result, Ok(Val::Bool(found)) if found == (binary == Binary::NotEqual));
        if is_unequal && let Some(types) = operators::unequal_types(binary, &container, &operand, &mut self.context) {
            return Ok(self.check_types(node, binary, types).and(result));
        }
        Ok(result)
    }

    /// `container.?name`, which `node` evaluates.
    fn optional_field(&mut self, container: &Val<'a>, name: &str, node: &Node) -> Result<Val<'a>, Fault> {
        if let Val::Map(Map::Struct(fields)) = container.clone().unwrapped()
            && fields.schema.field(name).is_none()
        {
            self.report_unknown_field(name, node.position);
        }
        operators::optional_index(container, &Val::str(name), &mut self.context)
    }

    /// The value of a node that must be an optional.
    fn optional(&mut self, node: &'a Node) -> Evaluated<Option<Val<'a>>> {
        match self.eval(node)? {
            Val::Optional(value) => Ok(value.map(Arc::unwrap_or_clone)),
            other => Err(Fault::result("an optional, such as value.?field", other.type_name()).at(node.position)),
        }
    }

    /// An element of a list or a value of a map, unless it is left out.
    fn member(&mut self, node: &'a Node) -> Evaluated<Option<Val<'a>>> {
        let found =
            if let Op::IfPresent(optional) = &node.op { self.optional(optional)? } else { Some(self.eval(node)?) };
        // Sinks would not recognize the placeholder inside a new list or map.
        if let Some(Val::Unavailable(_)) = found { Err(Fault::Unavailable.at(node.position)) } else { Ok(found) }
    }

    fn bind(&mut self, kind: BindKind, [source, body]: &'a [Node; 2]) -> Evaluated<Val<'a>> {
        let value = if kind == BindKind::Value { Some(self.eval(source)?) } else { self.optional(source)? };
        let Some(value) = value else { return Ok(Val::Optional(None)) };
        self.with_local(Binding::Value(source), value, |this| match kind {
            BindKind::Value => this.eval(body),
            BindKind::Map => this.eval(body).map(|result| Val::optional(Some(result))),
            BindKind::FlatMap => this.optional(body).map(Val::optional),
        })
    }

    fn with_local<T>(&mut self, binding: Binding<'a>, value: Val<'a>, evaluate: impl FnOnce(&mut Self) -> T) -> T {
        self.bindings.push(binding);
        self.locals.push(value);
        let result = evaluate(self);
        self.locals.pop();
        self.bindings.pop();
        result
    }

    fn has(&mut self, operand: &'a Node, name: &str, position: Position) -> Evaluated<bool> {
        let was_guarded = std::mem::replace(&mut self.is_guarded, true);
        let container = self.eval(operand);
        self.is_guarded = was_guarded;
        match container.map(Val::unwrapped) {
            Ok(Val::Map(map)) => {
                let found = map.field(name, &mut self.context).map_err(|fault| fault.at(position))?;
                if found.is_none() && matches!(map, Map::Struct(_)) {
                    self.report_unknown_field(name, position);
                }
                Ok(!matches!(found, None | Some(Val::Null)))
            }
            Ok(Val::Unavailable(_)) => Err(Fault::Unavailable.at(position)),
            Err(error) if !error.is_missing_field() => Err(error),
            _ => Ok(false),
        }
    }

    fn eval(&mut self, node: &'a Node) -> Evaluated<Val<'a>> {
        let result = match &node.op {
            Op::Constant(value) => Ok(value.borrowed()),
            Op::Variable(variable) => self.variable(*variable),
            Op::Local(index) => self.locals.get(*index).cloned().ok_or(Fault::NoEntry),
            Op::Field(operand, name) => match self.eval(operand)? {
                Val::Map(map) => match map.field(name, &mut self.context) {
                    // In scripts, only a struct rejects an unknown name.
                    Ok(None) if self.context.dialect == Dialect::Cel || matches!(map, Map::Struct(_)) => {
                        if self.is_guarded && matches!(map, Map::Struct(_)) {
                            self.report_unknown_field(name, node.position);
                        }
                        Err(Fault::NoField(name.clone()))
                    }
                    found => found.map(|found| found.unwrap_or(Val::Null)),
                },
                optional @ Val::Optional(_) => self.optional_field(&optional, name, node),
                Val::Null => Err(Fault::FieldOfNull(name.clone())),
                other => Err(Fault::types(&format!(".{name}"), [other.type_name()])),
            },
            Op::Has(operand, name) => Ok(Val::Bool(self.has(operand, name, node.position)?)),
            Op::Not(operand) => Ok(Val::Bool(!self.boolean(operand)?)),
            Op::Logical(decisive, operands) => Ok(Val::Bool(self.logical(*decisive, operands)?)),
            Op::Conditional(operands) => {
                let [condition, then, otherwise] = &**operands;
                let branch = if self.boolean(condition)? { then } else { otherwise };
                Ok(self.eval(branch)?)
            }
            Op::Binary(binary, operands) => self.binary(node, *binary, operands)?,
            Op::Call(function, arguments) => function.call(&self.all(arguments)?, &mut self.context),
            Op::Matches(operand, regex, steps) => match self.eval(operand)? {
                Val::String(text) => self
                    .context
                    .charge((text.len() / 4).saturating_mul(*steps))
                    .map(|()| Val::Bool(regex.is_match(&text))),
                other => Err(Fault::types("matches", [other.type_name()])),
            },
            Op::List(items) => {
                Ok(Val::list(items.iter().filter_map(|item| self.member(item).transpose()).collect::<Evaluated<_>>()?))
            }
            Op::IfPresent(optional) => Ok(self.eval(optional)?),
            Op::OrElse(unwraps, operands) => Ok(match (self.optional(&operands[0])?, unwraps) {
                (Some(value), true) => value,
                (Some(value), false) => Val::optional(Some(value)),
                (None, true) => self.eval(&operands[1])?,
                (None, false) => Val::optional(self.optional(&operands[1])?),
            }),
            Op::Bind(kind, operands) => Ok(self.bind(*kind, operands)?),
            Op::Map(entries) => Ok(self.map(entries)?),
            Op::Loop(iteration) => Ok(self.iterate(iteration)?),
        };
        result.and_then(|value| self.context.charged(value)).map_err(|fault| fault.at(node.position))
    }

    fn all(&mut self, nodes: &'a [Node]) -> Evaluated<Vec<Val<'a>>> {
        nodes.iter().map(|node| self.eval(node)).collect()
    }

    fn boolean(&mut self, node: &'a Node) -> Evaluated<bool> {
        let is_script = self.context.dialect != Dialect::Cel;
        match self.eval(node)? {
            Val::Bool(flag) => Ok(flag),
            // The truthiness rules that Groovy and JavaScript share.
            Val::Null if is_script => Ok(false),
            Val::Map(Map::Struct(_)) | Val::Unavailable(_) if is_script => Ok(true),
            Val::String(text) if is_script => Ok(!text.is_empty()),
            Val::Int(number) if is_script => Ok(number != 0),
            other => Err(Fault::result("bool", other.type_name()).at(node.position)),
        }
    }

    /// Evaluates `&&` or `||`. As CEL specifies, if either operand decides the result, an error in the other operand is
    /// ignored.
    fn logical(&mut self, decisive: bool, [left, right]: &'a [Node; 2]) -> Evaluated<bool> {
        let first = self.boolean(left);
        if first == Ok(decisive) {
            return first;
        }
        let second = self.boolean(right);
        if second == Ok(decisive) { second } else { first.and(second) }
    }

    fn variable(&self, variable: Variable) -> Result<Val<'a>, Fault> {
        match (variable, self.parts) {
            (Variable::Topic, _) => Ok(Val::str(self.topic)),
            (Variable::Partition, _) => Ok(self.partition.map_or(Val::Null, |number| Val::Int(number.into()))),
            (Variable::Timestamp, _) => Ok(self
                .timestamp
                .map_or(Val::Null, |millis| Val::Timestamp(time::timestamp_from(millis, Encoding::MILLIS)))),
            (Variable::Key, Parts::Connect { key: (value, schema), .. })
            | (Variable::Value, Parts::Connect { value: (value, schema), .. }) => {
                Val::from_connect(value, schema.map(|schema| &**schema), self.context.dialect)
            }
            (Variable::Headers, Parts::Connect { headers, .. }) => Ok(Val::Map(Map::Headers(headers))),
            (Variable::Key, Parts::Json(view)) => Val::from_json(view.key),
            (Variable::Value, Parts::Json(view)) => Val::from_json(view.value),
            (Variable::Headers, Parts::Json(view)) => Ok(Val::Map(Map::JsonHeaders(view.headers))),
            (_, Parts::None) => Ok(Val::Null),
        }
    }

    fn map(&mut self, nodes: &'a [(Node, Node)]) -> Evaluated<Val<'a>> {
        let mut entries: Vec<(Val<'a>, Val<'a>)> = Vec::with_capacity(nodes.len());
        for (key_node, value) in nodes {
            let key = self.eval(key_node)?;
            let at_key = |fault: Fault| fault.at(key_node.position);
            for (earlier, _) in &entries {
                if operators::equal(earlier, &key, &mut self.context, 0).map_err(at_key)? {
                    return Err(at_key(Fault::Invalid("key: the map already has it")));
                }
            }
            entries.extend(self.member(value)?.map(|value| (key, value)));
        }
        Ok(Val::Map(Map::Built(entries.into())))
    }

    fn iterate(&mut self, iteration: &'a Loop) -> Evaluated<Val<'a>> {
        let at_range = |fault: Fault| fault.at(iteration.range.position);
        let range = match self.eval(&iteration.range)? {
            Val::List(list) => list,
            Val::Map(map) => {
                List::Built(map.entries(&mut self.context).map_err(at_range)?.into_iter().map(|(key, _)| key).collect())
            }
            other => return Err(at_range(Fault::result("a list or a map", other.type_name()))),
        };
        let (mut selected, mut hidden) = (Vec::new(), None);
        for index in 0..range.len() {
            let item = range.get(index, &mut self.context).map_err(at_range)?;
            let outcome = self.with_local(Binding::Elements(&iteration.range), item, |this| this.element(iteration));
            match (iteration.kind, outcome) {
                (LoopKind::Exists, Ok(Some(_))) => return Ok(Val::Bool(true)),
                (LoopKind::All, Ok(None)) => return Ok(Val::Bool(false)),
                (LoopKind::Exists | LoopKind::All, Ok(_)) => {}
                // A later element may still decide the result.
                (LoopKind::Exists | LoopKind::All, Err(error)) => hidden = hidden.or(Some(error)),
                (LoopKind::ExistsOne | LoopKind::Collect, outcome) => selected.extend(outcome?),
            }
        }
        match (iteration.kind, hidden) {
            (_, Some(error)) => Err(error),
            (LoopKind::Collect, None) => Ok(Val::list(selected)),
            (LoopKind::ExistsOne, None) => Ok(Val::Bool(selected.len() == 1)),
            (kind, None) => Ok(Val::Bool(kind == LoopKind::All)),
        }
    }

    /// The result for the macro's current element, or `None` if the element fails the macro's condition.
    fn element(&mut self, iteration: &'a Loop) -> Evaluated<Option<Val<'a>>> {
        if let Some(condition) = &iteration.condition
            && !self.boolean(condition)?
        {
            return Ok(None);
        }
        match &iteration.result {
            Some(result) => self.member(result),
            None => Ok(self.locals.last().cloned()),
        }
    }
}
