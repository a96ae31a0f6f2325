//! Checks a configuration against a definition, with the messages Kafka's own tools and users know.

use super::{Check, Config, ConfigDef, ConfigErrors, ConfigField, Key, KeyError, Secret, Type, field::list_items};
use crate::Diagnostic;
use indexmap::IndexMap;

/// The placeholder that replaces a secret.
pub const HIDDEN: &str = "[hidden]";

/// The value and errors of one defined key in a configuration.
#[derive(Clone, Debug)]
pub struct KeyState<'a> {
    /// Key.
    pub key: &'a Key,
    /// The configured or default value, in a form that is safe to show. `None` if there is no value or it has the wrong
    /// type.
    pub value: Option<String>,
    /// Whole error messages.
    pub errors: Vec<String>,
}

/// The result of validating a configuration.
#[derive(Clone, Debug)]
pub struct Validated<'a> {
    /// Every key with its value and errors, in order of declaration.
    pub states: Vec<KeyState<'a>>,
    /// The errors that rules report for undefined keys.
    pub strays: Vec<KeyError>,
}

impl Validated<'_> {
    /// Returns all errors, in the order of the keys.
    pub fn errors(self) -> Vec<KeyError> {
        let reported = |state: KeyState<'_>| {
            let key = &state.key.name;
            state.errors.into_iter().map(|message| KeyError { key: key.clone(), message }).collect::<Vec<_>>()
        };
        self.states.into_iter().flat_map(reported).chain(self.strays).collect()
    }
}

impl ConfigDef {
    /// Validates `config`.
    ///
    /// Keys that are not in the definition are ignored, since Connect keeps them; see [`ConfigDef::unknown_keys`].
    pub fn validate(&self, config: &Config) -> Validated<'_> {
        self.diagnose(config).0
    }

    /// Like [`Self::validate`], and also returns all errors with their kinds and remedies.
    pub fn diagnose(&self, config: &Config) -> (Validated<'_>, Vec<Diagnostic>) {
        let mut states: Vec<_> = self.keys.iter().map(|key| key.state(config.get(&key.name))).collect();
        let mut strays = Vec::new();
        let wrong: Vec<bool> = states.iter().map(|state| !state.errors.is_empty()).collect();
        let all_right = !wrong.contains(&true);
        let rules = self.rules.iter().filter(|rule| rule.applies(all_right));
        let of_keys = states
            .iter()
            .flat_map(|state| state.errors.iter().map(|error| Diagnostic::note(error).with_key(&state.key.name)));
        let mut diagnostics: Vec<_> = of_keys.collect();
        for mut error in rules.flat_map(|rule| rule.evaluate(config)) {
            let named = error.key.as_ref().and_then(|key| self.key_or_family(key)).map(|key| &key.name);
            match states.iter_mut().zip(&wrong).find(|(state, _)| Some(&state.key.name) == named) {
                Some((state, false)) => {
                    let given = config.get(&state.key.name).filter(|_| state.key.is_secret());
                    for text in error.strings_mut() {
                        *text = without(std::mem::take(text), given.map(String::as_str));
                    }
                    error.key = named.cloned();
                    state.errors.push(error.to_string());
                }
                Some((_, true)) => continue,
                None => strays.push(error.clone().into()),
            }
            diagnostics.push(error);
        }
        (Validated { states, strays }, diagnostics)
    }

    /// Returns all errors, in the order of the keys.
    pub fn check(&self, config: &Config) -> Result<(), ConfigErrors> {
        let errors = self.validate(config).errors();
        if errors.is_empty() { Ok(()) } else { Err(ConfigErrors(errors)) }
    }

    /// `config` as it may be logged or shown: secrets hidden, unknown keys kept.
    pub fn redacted(&self, config: &Config) -> IndexMap<String, String> {
        let shown = |(name, value): (&String, &String)| {
            let secret = self.key_or_family(name).is_some_and(Key::is_secret);
            (name.clone(), if secret { HIDDEN.to_owned() } else { value.clone() })
        };
        config.iter().map(shown).collect()
    }
}

impl Key {
    /// Validates this key's value, which is `None` if it is not set.
    pub fn state(&self, given: Option<&String>) -> KeyState<'_> {
        let mut state = KeyState { key: self, value: None, errors: Vec::new() };
        let Some(text) = given.or(self.default.as_ref()) else {
            if self.required {
                state.errors.push(KeyError::missing(&self.name).message);
            }
            return state;
        };
        let secret = self.is_secret().then_some(text.as_str());
        match self.kind.check(text) {
            Ok(shown) => state.value = Some(if secret.is_some() { HIDDEN.to_owned() } else { shown }),
            Err(reason) => return self.rejected(state, text, &reason),
        }
        match self.check.accepts(self.kind, text) {
            Ok(()) => state,
            Err(reason) => self.rejected(state, text, &without(reason, secret)),
        }
    }

    fn rejected<'a>(&self, mut state: KeyState<'a>, text: &str, reason: &str) -> KeyState<'a> {
        let shown = if self.is_secret() { HIDDEN } else { text };
        state.errors.push(KeyError::invalid(&self.name, shown, reason).message);
        state
    }
}

/// Removes `secret` from `message` (invariant 12), which comes from a connector's own check.
fn without(message: String, secret: Option<&str>) -> String {
    match secret.map(str::trim) {
        Some(secret) if !secret.is_empty() => message.replace(secret, HIDDEN),
        _ => message,
    }
}

impl Type {
    /// Returns the value as Connect shows it, or an error that names the expected type.
    fn check(self, text: &str) -> Result<String, String> {
        fn shown<T: ConfigField + ToString>(text: &str) -> Result<String, String> {
            T::read(Some(text)).map(|value| value.to_string())
        }
        match self {
            Self::Boolean => shown::<bool>(text),
            Self::Short => shown::<i16>(text),
            Self::Int => shown::<i32>(text),
            Self::Long => shown::<i64>(text),
            Self::Double => shown::<f64>(text),
            Self::Password => shown::<Secret>(text),
            Self::String | Self::Class => shown::<String>(text),
            Self::List => Ok(list_items(text).collect::<Vec<_>>().join(",")),
        }
    }
}

impl Check {
    /// Checks a value that already has the key's type. The error describes the constraint.
    pub fn accepts(&self, kind: Type, text: &str) -> Result<(), String> {
        let text = text.trim();
        match self {
            Self::Any => Ok(()),
            Self::NonEmpty if !text.is_empty() => Ok(()),
            Self::NonEmpty if kind == Type::List => Err("List must not be empty".to_owned()),
            Self::NonEmpty => Err("String must be non-empty".to_owned()),
            Self::Range { min, max } => in_range(text, *min, *max),
            Self::OneOf(names) if kind == Type::List => list_items(text).try_for_each(|item| one_of(item, names)),
            Self::OneOf(names) => one_of(text, names),
            Self::Custom(check) => check(text),
            Self::All(checks) => checks.iter().try_for_each(|check| check.accepts(kind, text)),
        }
    }
}

impl Check {
    /// Normalizes the case of a value to that of the allowed names, since Kafka's connectors accept any case.
    pub(super) fn spelled(&self, kind: Type, text: &str) -> Option<String> {
        let name = |names: &[String], text: &str| {
            let found = names.iter().find(|name| *name == text);
            found.or_else(|| names.iter().find(|name| name.eq_ignore_ascii_case(text))).cloned()
        };
        match self {
            Self::OneOf(names) if kind == Type::List => {
                let items = list_items(text).map(|item| name(names, item).unwrap_or_else(|| item.to_owned()));
                Some(items.collect::<Vec<_>>().join(","))
            }
            Self::OneOf(names) => name(names, text.trim()),
            Self::All(checks) => checks.iter().find_map(|check| check.spelled(kind, text)),
            _ => None,
        }
    }
}

fn one_of(text: &str, names: &[String]) -> Result<(), String> {
    if names.iter().any(|name| name.eq_ignore_ascii_case(text)) {
        Ok(())
    } else {
        Err(format!("String must be one of: {}", names.join(", ")))
    }
}

fn in_range(text: &str, min: Option<f64>, max: Option<f64>) -> Result<(), String> {
    let value: f64 = text.parse().map_err(|_| "Not a number".to_owned())?;
    match (min, max) {
        (Some(min), _) if value < min || value.is_nan() => Err(format!("Value must be at least {min}")),
        (_, Some(max)) if value > max || value.is_nan() => Err(format!("Value must be no more than {max}")),
        _ => Ok(()),
    }
}
