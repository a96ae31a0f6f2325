//! From source to [`Node`]s: parsing, name resolution, constant folding, and the limits on an expression's size.

use crate::{
    decimal::Decimal,
    error::{ExpressionError, Fault, Position},
    eval::{self, Dialect},
    functions::{self, Returns},
    tree::{Binary, BindKind, Loop, LoopKind, Node, Op, Variable},
    val::Val,
};
use cel::{
    IdedExpr,
    common::ast::{CallExpr, EntryExpr, Expr, LiteralValue, SelectExpr, SourceInfo, operators},
};
use std::borrow::Cow;

pub(crate) const MAX_SOURCE_BYTES: usize = 8192;
/// Levels of brackets, and operators in one chain.
pub(crate) const MAX_NESTING: u16 = 32;
/// The maximum depth of the tree, to which both brackets and operator chains add. This bounds the stack that evaluation
/// needs.
const MAX_TREE_DEPTH: usize = 2 * MAX_NESTING as usize;
/// The generated parser has large frames, so it gets a stack of its own. Only the pages that it touches take memory.
const PARSER_STACK_BYTES: usize = 64 << 20;
/// Size limits for a compiled regular expression, in ascending order. The cost of a match grows with the smallest limit
/// that the expression fits.
const REGEX_BYTES: [usize; 4] = [16 << 10, 64 << 10, 256 << 10, 1 << 20];

/// Regular expressions in one expression, which bounds their memory and the time to compile them.
const MAX_REGEXES: usize = 16;

/// The prefixes of function names, as in `math.abs`.
const NAMESPACES: [&str; 5] = ["base64", "cel", "math", "optional", "strings"];

type Compiled<T = Node> = Result<T, ExpressionError>;

pub(crate) fn compile(source: &str, dialect: Dialect) -> Compiled {
    if source.len() > MAX_SOURCE_BYTES {
        return Err(Fault::TooLong.at(Position::START));
    }
    let syntax = |message: String| Fault::Syntax(message).at(Position::START);
    if source.trim().is_empty() {
        return Err(syntax("the expression is empty".to_owned()));
    }
    let source = source.to_owned();
    levada_env::thread::spawn_with_stack("cel-parser", PARSER_STACK_BYTES, move || parse(&source, dialect))
        .map_err(|error| syntax(format!("cannot start the parser's thread: {error}")))?
        .join()
        .unwrap_or_else(|_| Err(syntax("the expression is not valid CEL".to_owned())))
}

fn parse(source: &str, dialect: Dialect) -> Compiled {
    // The default environment expands no macros, so `exists` and the other macros arrive as calls.
    let parser = cel::Env::default()
        .parser()
        .enable_optional_syntax(dialect == Dialect::Cel)
        .enable_ident_escape_syntax(true)
        .max_recursion_depth(MAX_NESTING);
    match parser.parse_with_source_info(source) {
        Ok((root, info)) => Compiler { info: &info, dialect, locals: Vec::new(), depth: 0, regexes: 0 }.node(&root),
        Err(errors) => Err(syntax_error(&errors)),
    }
}

fn syntax_error(errors: &cel::ParseErrors) -> ExpressionError {
    let is_too_deep = |error: &cel::ParseError| format!("{} {:?}", error.msg, error.source).contains("Recursion limit");
    match errors.errors.first() {
        Some(first) if !errors.errors.iter().any(is_too_deep) => {
            let position = Position { line: first.pos.0.max(1) as usize, column: first.pos.1.max(1) as usize };
            // The list of expected tokens uses the grammar's internal names.
            let message = first.msg.split(" expecting {").next().unwrap_or_default();
            Fault::Syntax(message.replace("Syntax error", "syntax error")).at(position)
        }
        _ => Fault::TooDeep.at(Position::START),
    }
}

struct Compiler<'a> {
    info: &'a SourceInfo,
    dialect: Dialect,
    /// The variables of the enclosing macros.
    locals: Vec<&'a str>,
    depth: usize,
    regexes: usize,
}

impl<'a> Compiler<'a> {
    fn position(&self, expr: &IdedExpr) -> Position {
        let source = &self.info.source;
        let offset = self.info.offset_for(expr.id).map_or(0, |(start, _)| start as usize);
        let before = &source[..source.floor_char_boundary(offset)];
        let line = before.rsplit('\n').next().unwrap_or_default();
        Position { line: 1 + before.matches('\n').count(), column: 1 + line.chars().count() }
    }

    fn node(&mut self, expr: &'a IdedExpr) -> Compiled {
        let position = self.position(expr);
        if self.depth == MAX_TREE_DEPTH {
            return Err(Fault::TooDeep.at(position));
        }
        self.depth += 1;
        let op = self.op(&expr.expr, position)?;
        self.depth -= 1;
        if let Some(construct) = not_portable(&op, self.dialect) {
            return Err(Fault::NotPortable(construct).at(position));
        }
        fold(Node { op, position }, self.dialect)
    }

    fn boxed(&mut self, expr: &'a IdedExpr) -> Compiled<Box<Node>> {
        self.node(expr).map(Box::new)
    }

    fn op(&mut self, expr: &'a Expr, position: Position) -> Compiled<Op> {
        let unsupported = || Fault::Syntax("messages are not supported; write a map".to_owned()).at(position);
        Ok(match expr {
            Expr::Literal(value) => Op::Constant(literal(value, self.dialect).map_err(|fault| fault.at(position))?),
            Expr::Ident(name) => self.identifier(name).map_err(|fault| fault.at(position))?,
            Expr::Select(select) => match self.protobuf_type(select) {
                Some(name) => Op::Constant(Val::Type(name)),
                None => Op::Field(self.boxed(&select.operand)?, select.field.clone()),
            },
            Expr::Call(call) => self.call(call, position)?,
            Expr::List(list) => {
                let items = list.elements.iter().enumerate();
                let items = items.map(|(index, item)| self.member(item, list.optional_indices.contains(&index)));
                Op::List(items.collect::<Compiled<_>>()?)
            }
            Expr::Map(map) => {
                let mut entries = Vec::new();
                for entry in &map.entries {
                    let EntryExpr::MapEntry(entry) = &entry.expr else { return Err(unsupported()) };
                    entries.push((self.node(&entry.key)?, self.member(&entry.value, entry.optional)?));
                }
                Op::Map(entries)
            }
            Expr::Struct(_) | Expr::Comprehension(_) | Expr::Unspecified => return Err(unsupported()),
        })
    }

    /// An element of a list or a value of a map.
    fn member(&mut self, expr: &'a IdedExpr, is_optional: bool) -> Compiled {
        let node = self.node(expr)?;
        Ok(if is_optional { Node { position: node.position, op: Op::IfPresent(Box::new(node)) } } else { node })
    }

    /// The name of an identifier that is not the variable of a macro.
    fn global(&self, expr: &'a IdedExpr) -> Option<&'a str> {
        if let Expr::Ident(name) = &expr.expr {
            Some(name.as_str()).filter(|name| !self.locals.contains(name))
        } else {
            None
        }
    }

    /// The type that `google.protobuf.Timestamp` or `google.protobuf.Duration` names.
    fn protobuf_type(&self, select: &'a SelectExpr) -> Option<&'static str> {
        let Expr::Select(package) = &select.operand.expr else { return None };
        match (self.global(&package.operand)?, package.field.as_str(), select.field.as_str()) {
            ("google", "protobuf", "Timestamp") => Some("timestamp"),
            ("google", "protobuf", "Duration") => Some("duration"),
            _ => None,
        }
    }

    /// An operand of a comparison with `other`. Beside `type(x)`, `timestamp` is the type and not the variable.
    fn operand(&mut self, expr: &'a IdedExpr, other: &IdedExpr) -> Compiled {
        let mut node = self.node(expr)?;
        if matches!(&other.expr, Expr::Call(call) if call.func_name == "type") {
            let nodes =
                if let Op::List(items) = &mut node.op { &mut items[..] } else { std::slice::from_mut(&mut node) };
            for node in nodes.iter_mut().filter(|node| matches!(node.op, Op::Variable(Variable::Timestamp))) {
                node.op = Op::Constant(Val::Type("timestamp"));
            }
        }
        Ok(node)
    }

    fn identifier(&self, name: &str) -> Result<Op, Fault> {
        if let Some(index) = self.locals.iter().rposition(|local| *local == name) {
            return Ok(Op::Local(index));
        }
        Ok(Op::Variable(match name {
            "key" => Variable::Key,
            "value" => Variable::Value,
            "headers" => Variable::Headers,
            "topic" => Variable::Topic,
            "partition" => Variable::Partition,
            "timestamp" => Variable::Timestamp,
            "null_type" => return Ok(Op::Constant(Val::Type("null"))),
            "optional_type" => return Ok(Op::Constant(Val::Type("optional"))),
            _ => {
                let types = ["bool", "int", "double", "decimal", "string", "bytes", "duration", "list", "map", "type"];
                let found = types.into_iter().find(|known| *known == name);
                return found
                    .map(|name| Op::Constant(Val::Type(name)))
                    .ok_or_else(|| Fault::UnknownVariable(name.to_owned()));
            }
        }))
    }

    fn call(&mut self, call: &'a CallExpr, position: Position) -> Compiled<Op> {
        let target = call.target.as_deref();
        let namespace = target.and_then(|target| self.global(target)).filter(|name| NAMESPACES.contains(name));
        let qualified = namespace.map(|namespace| format!("{namespace}.{}", call.func_name));
        let name = qualified.as_deref().unwrap_or(&call.func_name);
        let arguments: Vec<&'a IdedExpr> =
            target.filter(|_| namespace.is_none()).into_iter().chain(&call.args).collect();
        let usage = |usage| Fault::Usage(usage).at(position);
        if let (Some(binary), [left, right]) = (binary(name), &arguments[..]) {
            return Ok(Op::Binary(binary, Box::new([self.operand(left, right)?, self.operand(right, left)?])));
        }
        Ok(match (name, &arguments[..]) {
            (operators::LOGICAL_NOT, [operand]) => Op::Not(self.boxed(operand)?),
            (operators::LOGICAL_AND | operators::LOGICAL_OR, [left, right]) => {
                Op::Logical(name == operators::LOGICAL_OR, Box::new([self.node(left)?, self.node(right)?]))
            }
            (operators::CONDITIONAL, [condition, then, otherwise]) => {
                Op::Conditional(Box::new([self.node(condition)?, self.node(then)?, self.node(otherwise)?]))
            }
            (operators::NEGATE, [operand]) => Op::Call(&functions::NEGATE, vec![self.node(operand)?]),
            ("has", [IdedExpr { expr: Expr::Select(select), .. }]) => {
                Op::Has(self.boxed(&select.operand)?, select.field.clone())
            }
            ("or" | "orValue", [optional, otherwise]) => {
                Op::OrElse(name == "orValue", Box::new([self.node(optional)?, self.node(otherwise)?]))
            }
            ("or" | "orValue", _) => return Err(usage("value.?field.orValue(default)")),
            ("cel.bind", [IdedExpr { expr: Expr::Ident(variable), .. }, source, body]) => {
                self.bind(BindKind::Value, variable, source, body)?
            }
            ("cel.bind", _) => return Err(usage("cel.bind(name, value, expression)")),
            ("optMap" | "optFlatMap", [source, IdedExpr { expr: Expr::Ident(variable), .. }, body]) => {
                self.bind(if name == "optMap" { BindKind::Map } else { BindKind::FlatMap }, variable, source, body)?
            }
            ("optMap" | "optFlatMap", _) => return Err(usage("value.?field.optMap(x, x + 1)")),
            ("has", _) => return Err(usage("has(value.field)")),
            ("matches", [text, pattern]) => {
                let pattern = self.node(pattern)?;
                let Op::Constant(Val::String(source)) = &pattern.op else {
                    return Err(usage("s.matches('pattern'), with a constant pattern"));
                };
                self.regexes += 1;
                if self.regexes > MAX_REGEXES {
                    let reason = format!("an expression may have at most {MAX_REGEXES}; join them with |");
                    return Err(Fault::Regex(reason).at(position));
                }
                let (regex, steps) = regex(source).map_err(|fault| fault.at(pattern.position))?;
                Op::Matches(self.boxed(text)?, regex, steps)
            }
            ("matches", _) => return Err(usage("s.matches('pattern')")),
            ("all" | "exists" | "exists_one" | "filter" | "map", _) => self.iteration(name, &arguments, position)?,
            _ => {
                let function =
                    functions::find(name).ok_or_else(|| Fault::UnknownFunction(name.to_owned()).at(position))?;
                if !function.arguments.contains(&arguments.len()) {
                    return Err(usage(function.usage));
                }
                Op::Call(function, arguments.iter().map(|argument| self.node(argument)).collect::<Compiled<_>>()?)
            }
        })
    }

    fn bind(&mut self, kind: BindKind, variable: &'a str, source: &'a IdedExpr, body: &'a IdedExpr) -> Compiled<Op> {
        let source = self.node(source)?;
        self.locals.push(variable);
        let body = self.node(body)?;
        self.locals.pop();
        Ok(Op::Bind(kind, Box::new([source, body])))
    }

    fn iteration(&mut self, name: &str, arguments: &[&'a IdedExpr], position: Position) -> Compiled<Op> {
        let usage = || Fault::Usage("a variable and an expression, as in list.exists(x, x > 0)").at(position);
        let [range, IdedExpr { expr: Expr::Ident(variable), .. }, body @ ..] = arguments else { return Err(usage()) };
        let (kind, condition, result) = match (name, body) {
            ("all", [condition]) => (LoopKind::All, Some(condition), None),
            ("exists", [condition]) => (LoopKind::Exists, Some(condition), None),
            ("exists_one", [condition]) => (LoopKind::ExistsOne, Some(condition), None),
            ("filter", [condition]) => (LoopKind::Collect, Some(condition), None),
            ("map", [result]) => (LoopKind::Collect, None, Some(result)),
            ("map", [condition, result]) => (LoopKind::Collect, Some(condition), Some(result)),
            _ => return Err(usage()),
        };
        let range = self.node(range)?;
        self.locals.push(variable);
        let condition = condition.map(|expr| self.node(expr)).transpose()?;
        let result = result.map(|expr| self.node(expr)).transpose()?;
        self.locals.pop();
        Ok(Op::Loop(Box::new(Loop { kind, range, condition, result })))
    }
}

fn literal(value: &LiteralValue, dialect: Dialect) -> Result<Val<'static>, Fault> {
    Ok(match value {
        LiteralValue::Null => Val::Null,
        LiteralValue::Boolean(flag) => Val::Bool(*flag.inner()),
        LiteralValue::Int(number) => Val::Int(*number.inner()),
        // Connect has no unsigned integers.
        LiteralValue::UInt(number) => match i64::try_from(*number.inner()) {
            Ok(number) => Val::Int(number),
            Err(_) => Val::Decimal(Decimal::parse(&number.inner().to_string())?),
        },
        LiteralValue::Double(number) if dialect == Dialect::Groovy => {
            Val::Decimal(Decimal::from_double(*number.inner())?)
        }
        LiteralValue::Double(number) => Val::Double(*number.inner()),
        LiteralValue::String(text) => Val::string(text.inner().to_owned()),
        LiteralValue::Bytes(bytes) => Val::Bytes(Cow::Owned(bytes.inner().to_vec())),
    })
}

fn binary(name: &str) -> Option<Binary> {
    Some(match name {
        operators::ADD => Binary::Add,
        operators::SUBSTRACT => Binary::Subtract,
        operators::MULTIPLY => Binary::Multiply,
        operators::DIVIDE => Binary::Divide,
        operators::MODULO => Binary::Remainder,
        operators::EQUALS => Binary::Equal,
        operators::NOT_EQUALS => Binary::NotEqual,
        operators::LESS => Binary::Less,
        operators::LESS_EQUALS => Binary::LessOrEqual,
        operators::GREATER => Binary::Greater,
        operators::GREATER_EQUALS => Binary::GreaterOrEqual,
        operators::IN => Binary::In,
        operators::INDEX => Binary::Index,
        operators::OPT_INDEX | operators::OPT_SELECT => Binary::OptionalIndex,
        _ => return None,
    })
}

fn regex(pattern: &str) -> Result<(regex::Regex, usize), Fault> {
    for limit in REGEX_BYTES {
        match regex::RegexBuilder::new(pattern).size_limit(limit).build() {
            Ok(regex) => return Ok((regex, limit / REGEX_BYTES[0])),
            Err(regex::Error::CompiledTooBig(_)) => {}
            Err(error) => {
                let message = error.to_string();
                return Err(Fault::Regex(message.rsplit("error: ").next().unwrap_or_default().to_owned()));
            }
        }
    }
    Err(Fault::Regex("it is too large; use smaller repetition counts, or [a-z0-9_] for \\w".to_owned()))
}

/// Evaluates an operation on constants now, so that `timestamp('...')` is parsed once, and a mistake in it fails validation.
fn fold(node: Node, dialect: Dialect) -> Compiled {
    let constant = |node: &Node| match &node.op {
        Op::Constant(value) => Some(value.clone()),
        _ => None,
    };
    let folded = match &node.op {
        Op::List(items) => items.iter().map(constant).collect::<Option<Vec<_>>>().map(Val::list),
        // Folding would give the result a known type.
        Op::Call(function, _) if matches!(function.returns, Returns::Dynamic) => None,
        Op::Call(_, operands) if operands.iter().all(|operand| constant(operand).is_some()) => {
            eval::constant(&node, dialect)?
        }
        Op::Binary(_, operands) if operands.iter().all(|operand| constant(operand).is_some()) => {
            eval::constant(&node, dialect)?
        }
        _ => None,
    };
    // Do not fold a large result. It is computed during evaluation instead, where its size counts against the step
    // limit.
    let folded = folded.filter(|value| value.steps() <= MAX_SOURCE_BYTES / crate::val::BYTES_PER_STEP);
    Ok(match folded {
        Some(value) => Node { op: Op::Constant(value), position: node.position },
        None => node,
    })
}

/// The construct that a script language lacks, or evaluates differently from CEL.
fn not_portable(op: &Op, dialect: Dialect) -> Option<String> {
    let is_groovy = dialect == Dialect::Groovy;
    Some(match op {
        _ if dialect == Dialect::Cel => return None,
        Op::Constant(Val::String(text)) if is_groovy && text.contains('$') => "$ in a string".to_owned(),
        Op::Variable(Variable::Headers | Variable::Partition | Variable::Timestamp) => "this variable".to_owned(),
        Op::Binary(Binary::Divide, _) => "/".to_owned(),
        Op::Binary(Binary::In, operands) if !is_groovy || !is_list_literal(&operands[1].op) => "in".to_owned(),
        Op::Binary(_, operands) if !is_groovy && operands.iter().any(|operand| is_logical(&operand.op)) => {
            "the result of || or && as an operand".to_owned()
        }
        Op::Call(function, _) => match function.name {
            "-" | "startsWith" | "endsWith" | "trim" => return None,
            "contains" | "size" if is_groovy => return None,
            name => format!("{name}()"),
        },
        Op::Matches(..) => "matches()".to_owned(),
        Op::Has(..) | Op::Loop(_) | Op::OrElse(..) | Op::Bind(..) => "a macro".to_owned(),
        Op::Map(_) => "a map literal".to_owned(),
        _ => return None,
    })
}

/// Whether the result may come from `||` or `&&`. In JavaScript these operators return one of their operands, as in
/// `value.country || 'none'`.
fn is_logical(op: &Op) -> bool {
    match op {
        Op::Logical(..) => true,
        Op::Conditional(operands) => is_logical(&operands[1].op) || is_logical(&operands[2].op),
        _ => false,
    }
}

fn is_list_literal(op: &Op) -> bool {
    matches!(op, Op::List(_) | Op::Constant(Val::List(_)))
}
