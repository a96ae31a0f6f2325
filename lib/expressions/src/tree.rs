//! The compiled form of an expression: names are resolved, and constants and regular expressions are ready.

use crate::{error::Position, functions::Function, val::Val};

#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) op: Op,
    pub(crate) position: Position,
}

#[derive(Clone, Debug)]
pub(crate) enum Op {
    Constant(Val<'static>),
    Variable(Variable),
    /// The variable of an enclosing macro, counted from the outermost.
    Local(usize),
    Field(Box<Node>, String),
    Has(Box<Node>, String),
    Not(Box<Node>),
    /// `||` if the flag is true, else `&&`. The flag is the operand value that short-circuits the operator.
    Logical(bool, Box<[Node; 2]>),
    Conditional(Box<[Node; 3]>),
    Binary(Binary, Box<[Node; 2]>),
    /// A receiver is the first argument.
    Call(&'static Function, Vec<Node>),
    /// A regular expression match, with the number of steps that each 4 bytes of input cost.
    Matches(Box<Node>, regex::Regex, usize),
    List(Vec<Node>),
    /// An optional element of a list or value of a map, as in `[?x]`. It is left out if it has no value.
    IfPresent(Box<Node>),
    /// `orValue` if the flag is true, else `or`. The second operand is evaluated only if the first has no value.
    OrElse(bool, Box<[Node; 2]>),
    /// Evaluates the second operand with the first as a variable.
    Bind(BindKind, Box<[Node; 2]>),
    Map(Vec<(Node, Node)>),
    Loop(Box<Loop>),
}

impl Node {
    /// The nodes directly below this one.
    pub(crate) fn operands(&self) -> Vec<&Self> {
        match &self.op {
            Op::Constant(_) | Op::Variable(_) | Op::Local(_) => Vec::new(),
            Op::Field(only, _) | Op::Has(only, _) | Op::Not(only) | Op::Matches(only, ..) | Op::IfPresent(only) => {
                vec![only]
            }
            Op::Logical(_, pair) | Op::Binary(_, pair) | Op::OrElse(_, pair) | Op::Bind(_, pair) => {
                pair.iter().collect()
            }
            Op::Conditional(operands) => operands.iter().collect(),
            Op::Call(_, operands) | Op::List(operands) => operands.iter().collect(),
            Op::Map(entries) => entries.iter().flat_map(|(key, value)| [key, value]).collect(),
            Op::Loop(iteration) => {
                [&iteration.range].into_iter().chain(&iteration.condition).chain(&iteration.result).collect()
            }
        }
    }

    /// Whether the node is a variable, or a path of constant names below one, such as `value.after['a']`.
    pub(crate) fn is_path(&self) -> bool {
        self.path().is_some()
    }

    /// The variable and the names of a node that [is a path](Self::is_path).
    fn path(&self) -> Option<(Variable, Vec<&str>)> {
        match &self.op {
            Op::Variable(variable) => Some((*variable, Vec::new())),
            Op::Field(parent, name) => parent.path_to(name),
            Op::Binary(Binary::Index | Binary::OptionalIndex, pair) => match &pair[1].op {
                Op::Constant(Val::String(name)) => pair[0].path_to(name),
                _ => None,
            },
            _ => None,
        }
    }

    fn path_to<'a>(&'a self, member: &'a str) -> Option<(Variable, Vec<&'a str>)> {
        let (variable, mut names) = self.path()?;
        names.push(member);
        Some((variable, names))
    }

    /// The paths of everything that the node may read of a variable.
    pub(crate) fn paths_in(&self, wanted: Variable) -> Vec<Vec<&str>> {
        let path = match &self.op {
            Op::Has(parent, name) => parent.path_to(name),
            _ => self.path(),
        };

        match path {
            Some((variable, names)) if variable == wanted => vec![names],
            Some(_) => Vec::new(),
            None => self.operands().into_iter().flat_map(|operand| operand.paths_in(wanted)).collect(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BindKind {
    /// `cel.bind`.
    Value,
    /// `optMap`.
    Map,
    /// `optFlatMap`.
    FlatMap,
}

/// Where the variable of a macro gets its values.
#[derive(Clone, Copy)]
pub(crate) enum Binding<'a> {
    /// The elements of a list, or the keys of a map.
    Elements(&'a Node),
    Value(&'a Node),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Variable {
    Key,
    Value,
    Headers,
    Topic,
    Partition,
    Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Binary {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    In,
    Index,
    /// `a[?b]`, and `a.?b` with the name as a constant.
    OptionalIndex,
}

impl Binary {
    pub(crate) fn symbol(self) -> &'static str {
        match self {
            Self::Add => "+",
            Self::Subtract => "-",
            Self::Multiply => "*",
            Self::Divide => "/",
            Self::Remainder => "%",
            Self::Equal => "==",
            Self::NotEqual => "!=",
            Self::Less => "<",
            Self::LessOrEqual => "<=",
            Self::Greater => ">",
            Self::GreaterOrEqual => ">=",
            Self::In => "in",
            Self::Index => "[]",
            Self::OptionalIndex => "[?]",
        }
    }
}

/// A macro over the elements of a list or the keys of a map.
#[derive(Clone, Debug)]
pub(crate) struct Loop {
    pub(crate) kind: LoopKind,
    pub(crate) range: Node,
    pub(crate) condition: Option<Node>,
    /// What `map` yields for an element.
    pub(crate) result: Option<Node>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LoopKind {
    All,
    Exists,
    ExistsOne,
    /// `filter` and `map`.
    Collect,
}
