//! The `ruleSet` of a schema. No rule is executed, so a schema whose rules would change the data is rejected.

use super::{options::flag, registry::Known};
use crate::ConvertError;
use levada_connector_api::Config;
use serde_json::Value as Json;
use std::collections::HashMap;

/// Whether a converter writes or reads a record.
#[derive(Clone, Copy, Debug)]
pub(super) enum Direction {
    Write,
    Read,
    /// It reads with `use.latest.version`, for which Confluent's converter would upgrade earlier versions to this one.
    Upgrade,
}

/// The keys `rule.executors.SELECTOR.disabled`, by their selector: a rule's name, `_TYPE_` or `_default_`.
#[derive(Clone, Debug)]
pub(super) struct Rules(HashMap<String, bool>);

impl Rules {
    pub(super) fn from_config(config: &Config) -> Result<Self, ConvertError> {
        let selectors = config
            .keys()
            .filter_map(|key| Some((key, key.strip_prefix("rule.executors.")?.strip_suffix(".disabled")?)));
        selectors
            .map(|(key, selector)| Ok((selector.to_owned(), flag(config, key, false)?)))
            .collect::<Result<_, _>>()
            .map(Self)
    }

    /// Rejects a schema with an enabled transformation, such as field encryption, and logs each enabled condition.
    pub(super) fn check(&self, known: &Known, direction: Direction) -> Result<(), ConvertError> {
        let Some(rule_set) = &known.content.rule_set else { return Ok(()) };
        let (phases, modes, verb): (&[&str], _, _) = match direction {
            Direction::Write => (&["domainRules", "encodingRules"], ["", "WRITEREAD", "WRITE"], "write"),
            Direction::Read => (&["domainRules", "encodingRules"], ["", "WRITEREAD", "READ"], "read"),
            Direction::Upgrade => (&["migrationRules"], ["", "UPDOWN", "UPGRADE"], "read"),
        };
        for rule in phases.iter().filter_map(|phase| rule_set[*phase].as_array()).flatten() {
            let text = |key: &str| rule[key].as_str().unwrap_or_default();
            let (name, kind) = (text("name"), text("type"));
            let configured = [name, &format!("_{kind}_"), "_default_"]
                .into_iter()
                .find_map(|selector| self.0.get(selector).copied());
            let is_disabled = configured.unwrap_or(rule["disabled"] == Json::Bool(true));
            if is_disabled || !modes.contains(&text("mode")) {
                continue;
            }
            if text("kind") == "CONDITION" {
                tracing::warn!(
                    schema_id = known.id,
                    rule = name,
                    "the converter does not check this condition of the schema"
                );
            } else {
                return Err(ConvertError::new(format!(
                    "the schema with id {} has the {kind} rule \"{name}\", which changes the data and which this converter cannot \
                     apply; to {verb} the data without it, set the converter's rule.executors.{name}.disabled=true",
                    known.id
                )));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_registry::Content;
    use serde_json::json;

    /// Whether writing and reading are allowed.
    fn allowed(rule: Json, keys: &[(&str, &str)]) -> [bool; 2] {
        let content = Content { rule_set: Some(json!({"domainRules": [rule]})), ..Content::default() };
        let known = Known { id: 1, guid: String::new(), version: None, content, references: Vec::new() };
        let config =
            keys.iter().map(|(selector, value)| (format!("rule.executors.{selector}.disabled"), (*value).to_owned()));
        let rules = Rules::from_config(&config.collect()).unwrap();
        [Direction::Write, Direction::Read].map(|direction| rules.check(&known, direction).is_ok())
    }

    #[test]
    fn only_an_enabled_transformation_is_rejected() {
        let encrypt = json!({"name": "hide", "type": "ENCRYPT"});
        assert_eq!(allowed(encrypt.clone(), &[]), [false, false]);
        assert_eq!(allowed(json!({"kind": "TRANSFORM", "mode": "WRITE"}), &[]), [false, true]);
        assert_eq!(allowed(json!({"kind": "CONDITION"}), &[]), [true, true]);
        assert_eq!(allowed(json!({"disabled": true}), &[]), [true, true]);
        for selector in ["hide", "_ENCRYPT_", "_default_"] {
            assert_eq!(allowed(encrypt.clone(), &[(selector, "true")]), [true, true]);
        }
        assert_eq!(allowed(encrypt, &[("_default_", "true"), ("hide", "false")]), [false, false]);
    }
}
