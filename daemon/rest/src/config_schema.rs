//! A plugin's configuration as a JSON Schema, so that editors complete and check connector files. Pure.

use levada_connector_api::{ConfigDef, Preset};
use serde_json::{Value, json};

/// A config provider's placeholder, which is valid in place of any value.
const PLACEHOLDER: &str = r"\$\{[^}]+\}";

/// The schema of a configuration. It accepts what the worker accepts: placeholders, and choices in any case.
pub(crate) fn of_config(def: &ConfigDef, class: &str) -> Value {
    let mut schema = def.json_schema(class);
    for group in ["properties", "patternProperties"] {
        schema[group].as_object_mut().into_iter().flat_map(|keys| keys.values_mut()).for_each(relax);
    }
    // The name may be given next to the configuration, or in the request's path.
    if let Some(required) = schema["required"].as_array_mut() {
        required.retain(|key| key != "name");
    }
    if let Some(key) = schema["properties"].get_mut("connector.class") {
        key["default"] = json!(class);
    }
    schema
}

/// Requires the keys that a preset supplies only in a configuration without one.
pub(crate) fn allow_preset(schema: &mut Value, supplied: &[String]) {
    let Some(required) = schema["required"].as_array_mut() else { return };
    let waived: Vec<_> = required.extract_if(.., |key| supplied.iter().any(|supplied| *key == *supplied)).collect();
    if !waived.is_empty() {
        schema["if"] = json!({ "required": [Preset::KEY] });
        schema["else"] = json!({ "required": waived });
    }
}

/// The schema of a connector file, which is the body of `POST /connectors`.
pub(crate) fn of_file(mut config: Value) -> Value {
    let dialect = config.as_object_mut().and_then(|members| members.shift_remove("$schema"));
    json!({
        "$schema": dialect,
        "title": config["title"],
        "type": "object",
        "required": ["name", "config"],
        "properties": { "name": { "type": "string", "minLength": 1 }, "config": config },
    })
}

fn relax(key: &mut Value) {
    let Some(key) = key.as_object_mut() else { return };
    // The worker reads numbers and booleans as strings.
    if key.get("type").is_some_and(|kind| kind == "string") {
        key.insert("type".into(), json!(["string", "number", "boolean"]));
    }
    if let Some(Value::String(pattern)) = key.get_mut("pattern") {
        *pattern = format!("{pattern}|{PLACEHOLDER}");
    }
    if let Some(Value::Array(choices)) = key.shift_remove("enum") {
        let names: Vec<_> = choices.iter().filter_map(Value::as_str).map(any_case).collect();
        let pattern = format!(r"^\s*({})\s*$|{PLACEHOLDER}", names.join("|"));
        // `pattern` constrains strings only.
        key.insert("anyOf".into(), json!([{ "enum": choices }, { "pattern": pattern }]));
    }
}

/// JSON Schema's regular expressions have no flags.
fn any_case(word: &str) -> String {
    let letter = |c: char| match c {
        'a'..='z' | 'A'..='Z' => format!("[{}{}]", c.to_ascii_uppercase(), c.to_ascii_lowercase()),
        _ if r"^$\.*+?()[]{}|".contains(c) => format!("\\{c}"),
        _ => c.to_string(),
    };
    word.chars().map(letter).collect()
}
