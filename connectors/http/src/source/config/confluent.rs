//! Keys of Confluent's HTTP source.

use super::own::{RequestKeys, ValueFormat, check_url};
use crate::source::{pointer::Pointer, text::Text};
use levada_connector_api::{Config, ConnectorConfig, config::KeyError};

/// Keys of `io.confluent.connect.http.HttpSourceConnector`.
#[derive(Clone, Debug, ConnectorConfig)]
#[config(rule = mode_rule)]
pub(super) struct ConfluentConfig {
    /// URL that is read. `${offset}` stands for the position, `${entityName}` for a name of `entity.names`.
    #[config(key = "url", required, check = check_url, importance = "high", group = "Request")]
    pub url: String,
    /// Names that stand for `${entityName}`, each read separately. Tasks share them.
    #[config(key = "entity.names", default = "", importance = "high", group = "Request")]
    pub entities: Vec<String>,
    /// Topic that records are written to; may have `${entityName}`.
    #[config(key = "topic.name.pattern", required, non_empty, check = check_topic, importance = "high", group = "Records")]
    pub topic: String,
    /// Requests and how often they are sent.
    #[config(flatten)]
    pub request: RequestKeys,
    /// What the position is: `SIMPLE_INCREMENTING` counts records, `CHAINING` takes it from the last record,
    /// `CURSOR_PAGINATION` from the response, starting over when it has none, and `SNAPSHOT_PAGINATION` from the last
    /// record, starting over after a response without records.
    #[config(
        key = "http.offset.mode",
        default = "SIMPLE_INCREMENTING",
        one_of("SIMPLE_INCREMENTING", "CHAINING", "CURSOR_PAGINATION", "SNAPSHOT_PAGINATION"),
        importance = "high",
        group = "Pages"
    )]
    pub mode: String,
    /// The first position.
    #[config(key = "http.initial.offset", default = "", group = "Pages")]
    pub initial: String,
    /// `CHAINING` and `SNAPSHOT_PAGINATION`: JSON pointer from a record to the position after it.
    #[config(key = "http.offset.json.pointer", check = Pointer::check, group = "Pages")]
    pub offset_pointer: Option<String>,
    /// `CURSOR_PAGINATION`: JSON pointer to the next page's position or URL.
    #[config(key = "http.next.page.json.pointer", check = Pointer::check, group = "Pages")]
    pub next_pointer: Option<String>,
    /// JSON pointer to the records of a response.
    #[config(key = "http.response.data.json.pointer", default = "", check = Pointer::check, group = "Records")]
    pub data_pointer: String,
    /// Values as JSON `text`, as received, or as structured data (`json`). `auto` is text where `value.converter` is
    /// the StringConverter or the ByteArrayConverter.
    #[config(key = "value.format", default = "auto", importance = "low", group = "Records")]
    pub value_format: ValueFormat,
}

fn check_topic(text: &str) -> Result<(), String> {
    let template = Text::parse(text)?;
    match template.variables().find(|name| *name != "entityName") {
        Some(name) => Err(format!("${{{name}}} is not a known variable; use ${{entityName}}")),
        None => Ok(()),
    }
}

fn mode_rule(config: &Config) -> Vec<KeyError> {
    let given = |key: &str| config.get(key).map(|text| text.trim()).filter(|text| !text.is_empty());
    let mode = given("http.offset.mode").unwrap_or("SIMPLE_INCREMENTING");
    let needed = match mode {
        "CHAINING" | "SNAPSHOT_PAGINATION" => Some("http.offset.json.pointer"),
        "CURSOR_PAGINATION" => Some("http.next.page.json.pointer"),
        _ => None,
    };
    let mut errors = Vec::new();
    if let Some(key) = needed.filter(|key| given(key).is_none()) {
        let message = format!("Missing required configuration \"{key}\": http.offset.mode={mode} needs it");
        errors.push(KeyError { key: key.to_owned(), message });
    }
    if mode == "SIMPLE_INCREMENTING"
        && let Some(initial) = given("http.initial.offset").filter(|text| text.parse::<i64>().is_err())
    {
        errors.push(KeyError::invalid("http.initial.offset", initial, "SIMPLE_INCREMENTING needs a number"));
    }
    let texts = ["url", "topic.name.pattern", "http.request.parameters", "http.request.body"];
    if given("entity.names").is_none()
        && texts.iter().filter_map(|key| given(key)).any(|text| text.contains("${entityName}"))
    {
        let message = "Missing required configuration \"entity.names\": ${entityName} is used".to_owned();
        errors.push(KeyError { key: "entity.names".to_owned(), message });
    }
    errors
}
