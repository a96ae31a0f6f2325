//! The definitions of configuration keys.

use super::{Config, KeyError};
use crate::Diagnostic;
use std::{fmt, sync::Arc};

/// Connect's configuration types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Type {
    /// `true` or `false`, any case.
    Boolean,
    /// A string.
    String,
    /// 32-bit integer.
    Int,
    /// 16-bit integer.
    Short,
    /// 64-bit integer.
    Long,
    /// Double-precision number.
    Double,
    /// Comma-separated strings.
    List,
    /// Name of a plugin class.
    Class,
    /// A secret string, which is never shown.
    Password,
}

impl Type {
    /// Connect's name of it, as in its REST responses and error messages.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Boolean => "BOOLEAN",
            Self::String => "STRING",
            Self::Int => "INT",
            Self::Short => "SHORT",
            Self::Long => "LONG",
            Self::Double => "DOUBLE",
            Self::List => "LIST",
            Self::Class => "CLASS",
            Self::Password => "PASSWORD",
        }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// How much a key matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Importance {
    /// High.
    High,
    /// Medium.
    Medium,
    /// Low.
    Low,
}

impl Importance {
    /// Connect's name of it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::High => "HIGH",
            Self::Medium => "MEDIUM",
            Self::Low => "LOW",
        }
    }
}

/// Width of an input field.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Width {
    /// Unspecified.
    #[default]
    None,
    /// Short.
    Short,
    /// Medium.
    Medium,
    /// Long.
    Long,
}

impl Width {
    /// Connect's name of it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "NONE",
            Self::Short => "SHORT",
            Self::Medium => "MEDIUM",
            Self::Long => "LONG",
        }
    }
}

/// A constraint on a value, beyond its type.
#[derive(Clone, Debug, Default)]
pub enum Check {
    /// Any value of the type.
    #[default]
    Any,
    /// Not the empty string.
    NonEmpty,
    /// A number within bounds, both inclusive.
    Range {
        /// The minimum.
        min: Option<f64>,
        /// The maximum.
        max: Option<f64>,
    },
    /// One of these strings; each of them, for a list.
    OneOf(Vec<String>),
    /// Whatever the function accepts. Its error describes the problem.
    Custom(fn(&str) -> Result<(), String>),
    /// All of these; the first that rejects is reported.
    All(Vec<Check>),
}

/// One key.
#[derive(Clone, Debug)]
pub struct Key {
    /// Name.
    pub name: String,
    /// Type.
    pub kind: Type,
    /// Whether it must be given.
    pub required: bool,
    /// The default value, as a string.
    pub default: Option<String>,
    /// The constraint on its value.
    pub check: Check,
    /// How much it matters.
    pub importance: Importance,
    /// The documentation for users.
    pub documentation: String,
    /// Group it is shown in.
    pub group: Option<String>,
    /// The position in the group; -1 without a group.
    pub order_in_group: i32,
    /// Width of its input field.
    pub width: Width,
    /// The display name.
    pub display_name: String,
    /// Keys whose meaning depends on this one.
    pub dependents: Vec<String>,
}

impl Key {
    /// An optional key without default, check or group.
    pub fn new(name: impl Into<String>, kind: Type, importance: Importance, documentation: impl Into<String>) -> Self {
        let name = name.into();
        Self {
            display_name: name.clone(),
            name,
            kind,
            required: false,
            default: None,
            check: Check::Any,
            importance,
            documentation: documentation.into(),
            group: None,
            order_in_group: -1,
            width: Width::None,
            dependents: Vec::new(),
        }
    }

    /// Whether its value must never be shown (invariant 12).
    pub fn is_secret(&self) -> bool {
        self.kind == Type::Password
    }

    /// Whether it is in the group `Local files`, whose values the node checks as paths on its machine.
    pub fn is_local_path(&self) -> bool {
        self.group.as_deref() == Some("Local files")
    }
}

/// A rule over several keys. Its errors are reported with those of single keys.
#[derive(Clone)]
pub struct Rule {
    check: Arc<RuleFn>,
    always: bool,
}

type RuleFn = dyn Fn(&Config) -> Vec<Diagnostic> + Send + Sync;

impl Rule {
    /// A rule that runs only if every single key is valid.
    pub fn new(check: impl Fn(&Config) -> Vec<KeyError> + Send + Sync + 'static) -> Self {
        Self::diagnosing(move |config| check(config).into_iter().map(Diagnostic::from).collect())
    }

    /// Like [`Self::new`], for results with kinds and remedies. Each should name its key.
    pub fn diagnosing(check: impl Fn(&Config) -> Vec<Diagnostic> + Send + Sync + 'static) -> Self {
        Self { check: Arc::new(check), always: false }
    }

    /// A rule that always runs. Its errors for a key that is already invalid are skipped. Use it for single-key checks
    /// that are implemented elsewhere, such as in a plugin library.
    pub fn always(check: impl Fn(&Config) -> Vec<KeyError> + Send + Sync + 'static) -> Self {
        Self::new(check).unconditional()
    }

    /// Makes this rule run like one from [`Self::always`].
    pub fn unconditional(self) -> Self {
        Self { always: true, ..self }
    }

    pub(super) fn applies(&self, all_right: bool) -> bool {
        all_right || self.always
    }

    pub(super) fn evaluate(&self, config: &Config) -> Vec<Diagnostic> {
        (self.check)(config)
    }
}

impl fmt::Debug for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rule").field("always", &self.always).finish_non_exhaustive()
    }
}

/// All keys of a connector.
#[derive(Clone, Debug, Default)]
pub struct ConfigDef {
    /// In order of declaration.
    pub keys: Vec<Key>,
    /// Rules over several keys.
    pub rules: Vec<Rule>,
    /// Rules that warn about valid but questionable settings. They run only on request.
    pub advice: Vec<Rule>,
}

impl ConfigDef {
    /// The key of that name.
    pub fn key(&self, name: &str) -> Option<&Key> {
        self.keys.iter().find(|key| key.name == name)
    }

    /// The definition that applies to a key name: the key itself, or else the family that covers it.
    pub fn key_or_family(&self, name: &str) -> Option<&Key> {
        self.key(name).or_else(|| self.keys.iter().find(|key| key.covers(name)))
    }

    /// These keys, then those of `other` that are not among them, with the rules of both.
    pub fn merged(mut self, other: Self) -> Self {
        for key in other.keys {
            if self.key(&key.name).is_none() {
                self.keys.push(key);
            }
        }
        self.rules.extend(other.rules);
        self.advice.extend(other.advice);
        self
    }

    /// Warnings about a configuration that has no errors, each with the key that it concerns.
    pub fn advice(&self, config: &Config) -> Vec<KeyError> {
        self.warnings(config).into_iter().map(KeyError::from).collect()
    }

    /// The [advice](Self::advice), with kinds and remedies.
    pub fn warnings(&self, config: &Config) -> Vec<Diagnostic> {
        self.advice.iter().flat_map(|rule| rule.evaluate(config)).collect()
    }
}
