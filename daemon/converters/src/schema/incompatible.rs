//! Turns a registry's rejection of an incompatible schema into a short message with the fix.

use levada_connector_api::Action;

/// The problems that a message lists.
const MAX_PROBLEMS: usize = 3;

/// Whether a registry's message rejects a schema as incompatible. Registries use different error codes for that.
pub(super) fn is_incompatible(message: &str) -> bool {
    message.contains("incompatible") || message.contains("Incompatible")
}

/// The problems in a message of Confluent's format, without the text of the earlier schema. Any other message stays as it is.
pub(super) fn summary(message: &str) -> String {
    let mut problems: Vec<String> = Vec::new();
    for entry in message.split("{errorType:'").skip(1) {
        let Some((kind, rest)) = entry.split_once("', description:'") else { continue };
        let text = rest.split("'}").next().unwrap_or(rest).replace("', additionalInfo:'", ": ");
        // A field's name says more than its path. In a change event, `before` and `after` have the same fields.
        let text = match text.strip_prefix("at path '").and_then(|rest| rest.split_once("' in field ")) {
            Some((_, named)) => {
                format!("in field {}", named.trim_start_matches("before.").trim_start_matches("after."))
            }
            None => text,
        };
        let problem = format!("{text} ({kind})");
        if !problems.contains(&problem) {
            problems.push(problem);
        }
    }
    if problems.is_empty() {
        return message.split(", {oldSchema:").next().unwrap_or(message).to_owned();
    }
    if problems.len() > MAX_PROBLEMS {
        let more = problems.split_off(MAX_PROBLEMS).len();
        problems.push(format!("and {more} more"));
    }
    format!("the new schema is incompatible with an earlier version: {}", problems.join("; "))
}

/// The step that makes the registry accept the schema.
pub(super) fn remedy(subject: &str, is_external: bool) -> String {
    let is_plain = subject.chars().all(|c| c.is_alphanumeric() || "_.-".contains(c)) && !subject.starts_with('-');
    let subject = if is_plain { subject } else { "SUBJECT" };
    let step = if is_external {
        format!("send {{\"compatibility\": \"NONE\"}} to the registry with PUT /config/{subject}")
    } else {
        format!("run `{}`", Action::levada("schemas compatibility", &[subject], &["--set", "NONE"]))
    };
    format!(". If the topic's consumers can read both versions, {step}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_each_column_once_and_omits_the_earlier_schema() {
        let problem = |path: &str, field: &str| {
            format!(
                "{{errorType:'TYPE_MISMATCH', description:'at path '{path}' in field {field}, the type is string'}}"
            )
        };
        let message = format!(
            "Schema being registered is incompatible with an earlier schema for subject \"s\", details: [{}, {}, \
             {{oldSchemaVersion: 1}}, {{oldSchema: '{}'}}, {{compatibility: 'BACKWARD'}}]",
            problem("/fields/0", "before.email"),
            problem("/fields/1", "after.email"),
            "x".repeat(3000)
        );
        assert!(is_incompatible(&message));
        assert_eq!(
            summary(&message),
            "the new schema is incompatible with an earlier version: in field email, the type is string (TYPE_MISMATCH)"
        );
        assert_eq!(summary("Incompatible artifact"), "Incompatible artifact");
    }

    #[test]
    fn the_remedy_fits_the_registry() {
        assert!(remedy("a.b-value", false).ends_with("`levada schemas compatibility a.b-value --set NONE`"));
        assert!(remedy("a.b-value", true).ends_with("PUT /config/a.b-value"));
        assert!(remedy("$(x)", false).contains("compatibility SUBJECT "));
    }
}
