//! The subset of JSONPath that Confluent's transforms are configured with: a path of names and indexes, and then optionally one
//! predicate, as in `$.items[?(@.price > 10 && @.sku =~ /A.*/)]`.

use crate::{ConnectRecord, Part};
use crate::{
    compile::{MAX_NESTING, MAX_SOURCE_BYTES},
    decimal::Decimal,
    error::{ExpressionError, Fault, Position},
    eval::{Context, Dialect},
    operators,
    tree::Binary,
    val::Val,
};
use levada_formats::unavailable::Placeholder;
use levada_java_compat::regex::JavaRegex;
use std::sync::Arc;

/// Names and indexes.
type Steps = Vec<Val<'static>>;

#[derive(Debug)]
enum Operand {
    Literal(Val<'static>),
    /// From `@`.
    Current(Steps),
    /// From `$`.
    Root(Steps),
}

#[derive(Debug)]
enum Predicate {
    Any(Vec<Predicate>),
    All(Vec<Predicate>),
    Not(Box<Predicate>),
    Exists(Operand),
    Compare(Operand, Binary, Operand),
    Matches(Operand, Box<JavaRegex>),
    In(Operand, Vec<Val<'static>>),
}

/// A compiled path, with an optional predicate.
#[derive(Debug)]
pub struct JsonPath {
    steps: Steps,
    predicate: Option<Predicate>,
}

impl JsonPath {
    /// Compiles a path such as `$.items[?(@.price > 10)]`.
    pub fn compile(source: &str) -> Result<Self, ExpressionError> {
        if source.len() > MAX_SOURCE_BYTES {
            return Err(Fault::TooLong.at(Position::START));
        }
        let mut parser = Parser { rest: source, depth: 0 };
        parser.path().map_err(|fault| {
            fault.at(Position { line: 1, column: 1 + source[..source.len() - parser.rest.len()].chars().count() })
        })
    }

    /// The names of a path that consists of nothing else.
    pub fn names(&self) -> Option<Vec<String>> {
        let name = |step: &Val<'_>| if let Val::String(name) = step { Some(name.to_string()) } else { None };
        self.steps.iter().map(name).collect::<Option<_>>().filter(|_| self.predicate.is_none())
    }

    /// Whether the predicate is true for the value at the path, or for an element of it. `None` if that value is missing or null.
    pub fn matches<R: ConnectRecord>(
        &self,
        record: &R,
        part: Part,
        placeholder: &Arc<Placeholder>,
    ) -> Result<Option<bool>, ExpressionError> {
        // As in Debezium's scripts, times are the numbers that encode them.
        let context = &mut Context::of(record, Dialect::Groovy, placeholder);
        let (schema, value) = record.part(part);
        let mut evaluate = || {
            let root = Val::from_connect(value, schema.as_deref(), context.dialect)?;
            let (items, predicate) = match (follow(&root, &self.steps, context)?, &self.predicate) {
                (None | Some(Val::Null), _) => return Ok(None),
                (_, None) => return Ok(Some(true)),
                (Some(Val::Unavailable(_)), Some(_)) => return Err(Fault::Unavailable),
                (Some(Val::List(list)), Some(predicate)) => (list.to_vec(context)?, predicate),
                (Some(single), Some(predicate)) => (vec![single], predicate),
            };
            for item in &items {
                if predicate.test(&root, item, context)? {
                    return Ok(Some(true));
                }
            }
            Ok(Some(false))
        };
        evaluate().map_err(|fault: Fault| fault.at(Position::START))
    }
}

fn follow<'a>(start: &Val<'a>, steps: &[Val<'_>], context: &mut Context) -> Result<Option<Val<'a>>, Fault> {
    let mut current = start.clone();
    for step in steps {
        let next = match (&current, step) {
            (Val::Map(map), Val::String(name)) => map.field(name, context)?,
            (Val::List(list), Val::Int(index)) if (*index as usize) < list.len() => {
                Some(list.get(*index as usize, context)?)
            }
            (Val::Unavailable(_), _) => return Err(Fault::Unavailable),
            _ => None,
        };
        let Some(next) = next else { return Ok(None) };
        current = next;
    }
    context.charged(current).map(Some)
}

/// As in Java's implementation, a numeric string equals the number that it represents.
fn equal(left: &Val<'_>, right: &Val<'_>, context: &mut Context) -> Result<bool, Fault> {
    match (left, right) {
        (Val::String(text), number @ (Val::Int(_) | Val::Double(_) | Val::Decimal(_)))
        | (number @ (Val::Int(_) | Val::Double(_) | Val::Decimal(_)), Val::String(text)) => {
            match Decimal::parse(text) {
                Ok(parsed) => operators::equal(number, &Val::Decimal(parsed), context, 0),
                Err(_) => Ok(false),
            }
        }
        _ => operators::equal(left, right, context, 0),
    }
}

impl Operand {
    fn value<'a>(&'a self, root: &Val<'a>, item: &Val<'a>, context: &mut Context) -> Result<Option<Val<'a>>, Fault> {
        match self {
            Self::Literal(value) => Ok(Some(value.borrowed())),
            Self::Current(steps) => follow(item, steps, context),
            Self::Root(steps) => follow(root, steps, context),
        }
    }
}

impl Predicate {
    /// A missing operand makes a comparison false.
    fn test<'a>(&'a self, root: &Val<'a>, item: &Val<'a>, context: &mut Context) -> Result<bool, Fault> {
        context.charge(1)?;
        Ok(match self {
            Self::Any(terms) | Self::All(terms) => {
                let decisive = matches!(self, Self::Any(_));
                for term in terms {
                    if term.test(root, item, context)? == decisive {
                        return Ok(decisive);
                    }
                }
                !decisive
            }
            Self::Not(term) => !term.test(root, item, context)?,
            Self::Exists(operand) => operand.value(root, item, context)?.is_some(),
            Self::Compare(left, binary, right) => {
                match (left.value(root, item, context)?, binary, right.value(root, item, context)?) {
                    (Some(left), Binary::Equal, Some(right)) => equal(&left, &right, context)?,
                    (None | Some(Val::Null), ..) | (.., None | Some(Val::Null)) => false,
                    (Some(left), _, Some(right)) => match operators::apply(*binary, &left, &right, context) {
                        Err(Fault::Unavailable) => return Err(Fault::Unavailable),
                        result => matches!(result, Ok(Val::Bool(true))),
                    },
                }
            }
            Self::Matches(operand, regex) => {
                let text =
                    operand.value(root, item, context)?.as_ref().and_then(crate::functions::to_string).transpose()?;
                text.map_or(Ok(false), |text| regex.matches(&text)).map_err(|_| Fault::TooManySteps)?
            }
            Self::In(operand, candidates) => {
                let Some(value) = operand.value(root, item, context)? else { return Ok(false) };
                for candidate in candidates {
                    if equal(&value, candidate, context)? {
                        return Ok(true);
                    }
                }
                false
            }
        })
    }
}

struct Parser<'a> {
    rest: &'a str,
    depth: u16,
}

fn expected(what: &str) -> Fault {
    Fault::Syntax(format!("expected {what}; for more than paths, comparisons, =~, in and nin, use CelFilter"))
}

impl<'a> Parser<'a> {
    fn eat(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_start();
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn expect(&mut self, token: &str) -> Result<(), Fault> {
        if self.eat(token) { Ok(()) } else { Err(expected(token)) }
    }

    fn take_while(&mut self, test: impl Fn(char) -> bool) -> &'a str {
        let (taken, rest) = self.rest.split_at(self.rest.find(|c| !test(c)).unwrap_or(self.rest.len()));
        self.rest = rest;
        taken
    }

    fn path(&mut self) -> Result<JsonPath, Fault> {
        self.expect("$")?;
        let mut path = JsonPath { steps: self.steps()?, predicate: None };
        if self.eat("[?(") {
            path.predicate = Some(self.any()?);
            self.expect(")")?;
            self.expect("]")?;
        }
        if self.rest.trim().is_empty() { Ok(path) } else { Err(expected("the end")) }
    }

    fn steps(&mut self) -> Result<Steps, Fault> {
        let mut steps = Vec::new();
        loop {
            if self.eat(".") && !self.rest.starts_with('[') {
                match self.take_while(|c| c.is_alphanumeric() || matches!(c, '_' | '-')) {
                    "" => return Err(expected("a field name")),
                    name => steps.push(Val::string(name.to_owned())),
                }
            } else if !self.rest.starts_with("[?") && self.eat("[") {
                match self.literal() {
                    Ok(step @ (Val::String(_) | Val::Int(0..))) => steps.push(step),
                    _ => return Err(expected("a quoted name or an index")),
                }
                self.expect("]")?;
            } else {
                return Ok(steps);
            }
        }
    }

    /// The content up to an unescaped `end`. Other escapes are resolved unless `raw`.
    fn delimited(&mut self, end: char, raw: bool) -> Result<String, Fault> {
        let (mut content, mut chars) = (String::new(), self.rest.chars());
        while let Some(c) = chars.next() {
            match c {
                '\\' if raw => content.extend([c].into_iter().chain(chars.next())),
                '\\' => content.push(match chars.next() {
                    Some('n') => '\n',
                    Some('t') => '\t',
                    Some(escaped) if escaped.is_ascii_punctuation() => escaped,
                    _ => return Err(expected("an escape such as \\' or \\n")),
                }),
                _ if c == end => {
                    self.rest = chars.as_str();
                    return Ok(content);
                }
                _ => content.push(c),
            }
        }
        Err(expected(&format!("a closing {end}")))
    }

    fn literal(&mut self) -> Result<Val<'static>, Fault> {
        for (quote, end) in [("'", '\''), ("\"", '"')] {
            if self.eat(quote) {
                return self.delimited(end, false).map(Val::string);
            }
        }
        match self.take_while(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '+' | '.')) {
            "null" => Ok(Val::Null),
            "true" => Ok(Val::Bool(true)),
            "false" => Ok(Val::Bool(false)),
            word => match word.parse() {
                Ok(integer) => Ok(Val::Int(integer)),
                Err(_) => Decimal::parse(word).map(Val::Decimal).map_err(|_| expected("a value")),
            },
        }
    }

    fn operand(&mut self) -> Result<Operand, Fault> {
        if self.eat("@") {
            self.steps().map(Operand::Current)
        } else if self.eat("$") {
            self.steps().map(Operand::Root)
        } else {
            self.literal().map(Operand::Literal)
        }
    }

    fn separated<T>(&mut self, separator: &str, item: fn(&mut Self) -> Result<T, Fault>) -> Result<Vec<T>, Fault> {
        let mut items = vec![item(self)?];
        while self.eat(separator) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn any(&mut self) -> Result<Predicate, Fault> {
        self.separated("||", |parser| parser.separated("&&", Self::term).map(Predicate::All)).map(Predicate::Any)
    }

    fn term(&mut self) -> Result<Predicate, Fault> {
        if self.depth == MAX_NESTING {
            return Err(Fault::TooDeep);
        }
        self.depth += 1;
        let term = if self.eat("!") {
            Predicate::Not(Box::new(self.term()?))
        } else if self.eat("(") {
            let inner = self.any()?;
            self.expect(")")?;
            inner
        } else {
            self.comparison()?
        };
        self.depth -= 1;
        Ok(term)
    }

    fn comparison(&mut self) -> Result<Predicate, Fault> {
        let left = self.operand()?;
        for binary in [Binary::Equal, Binary::LessOrEqual, Binary::GreaterOrEqual, Binary::Less, Binary::Greater] {
            if self.eat(binary.symbol()) {
                return Ok(Predicate::Compare(left, binary, self.operand()?));
            }
        }
        if self.eat("!=") {
            return Ok(Predicate::Not(Box::new(Predicate::Compare(left, Binary::Equal, self.operand()?))));
        }
        if self.eat("=~") {
            self.expect("/")?;
            let pattern = self.delimited('/', true)?;
            let pattern = match self.take_while(|c| c.is_ascii_alphabetic()) {
                "" => pattern,
                flags => format!("(?{flags}){pattern}"),
            };
            let regex = JavaRegex::new(&pattern).map_err(|error| Fault::Syntax(error.to_string()))?;
            return Ok(Predicate::Matches(left, Box::new(regex)));
        }
        let is_negated = self.eat("nin") || self.eat("NIN");
        if is_negated || self.eat("in") || self.eat("IN") {
            self.expect("[")?;
            let term = Predicate::In(left, self.separated(",", Self::literal)?);
            self.expect("]")?;
            return Ok(if is_negated { Predicate::Not(Box::new(term)) } else { term });
        }
        if matches!(left, Operand::Literal(_)) { Err(expected("an operator")) } else { Ok(Predicate::Exists(left)) }
    }
}
