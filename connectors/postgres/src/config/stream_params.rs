//! `slot.stream.params`: options of pgoutput (PostgreSQL 55.5), as `a=b;c=d`.

const FORM: &str = "must be name=value, separated by semicolons";

/// Whether the server should send large transactions only at their commit.
pub(crate) fn whole_transactions(text: &str) -> bool {
    stream_params(text).any(|(name, value)| name == "streaming" && is_off(value))
}

/// The options to send to a server of this version, including the default of `messages`.
pub(crate) fn server_options(text: &str, version: u32) -> Vec<(String, String)> {
    let mut options = Vec::new();
    if version >= 140_000 {
        let off = stream_params(text).any(|(name, value)| name == "messages" && is_off(value));
        options.push(("messages".to_owned(), (!off).to_string()));
    }
    if version >= 160_000
        && let Some((name, value)) = stream_params(text).find(|(name, _)| *name == "origin")
    {
        options.push((name.to_owned(), value.to_ascii_lowercase()));
    }
    options
}

/// The options that are given.
fn stream_params(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let options = text.split(';').filter(|option| !option.trim().is_empty());
    options.filter_map(|option| option.split_once('=')).map(|(name, value)| (name.trim(), value.trim()))
}

/// Whether an option is switched off.
fn is_off(value: &str) -> bool {
    matches!(value.to_ascii_lowercase().as_str(), "off" | "false" | "no" | "0")
}

fn is_on(value: &str) -> bool {
    matches!(value.to_ascii_lowercase().as_str(), "on" | "true" | "yes" | "1")
}

/// Validates the options. Otherwise the server would reject an unknown one at every start.
pub(super) fn check_stream_params(text: &str) -> Result<(), String> {
    if let Some(wrong) = text.split(';').find(|option| !option.trim().is_empty() && !option.contains('=')) {
        return Err(format!("\"{}\" {FORM}", wrong.trim()));
    }
    stream_params(text).try_for_each(|(name, value)| match name {
        "streaming" | "proto_version" => Ok(()),
        "messages" if is_on(value) || is_off(value) => Ok(()),
        "messages" => Err("messages must be true or false".to_owned()),
        "origin" if ["any", "none"].iter().any(|known| value.eq_ignore_ascii_case(known)) => Ok(()),
        "origin" => Err("origin must be any or none".to_owned()),
        "binary" | "two_phase" if is_off(value) => Ok(()),
        "binary" => Err("values are read as text; remove binary".to_owned()),
        "two_phase" => Err("prepared transactions are read at their commit; remove two_phase".to_owned()),
        "publication_names" => {
            Err("the publication is the one of publication.name; remove publication_names".to_owned())
        }
        _ => Err(format!("\"{name}\" is not a pgoutput option; the options are streaming, messages and origin")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_options_that_the_server_or_the_reader_would_reject() {
        for right in ["", " streaming=off ; messages = False;", "proto_version=3;origin=none;binary=off"] {
            assert_eq!(check_stream_params(right), Ok(()), "{right}");
        }
        for (wrong, word) in [
            ("streaming", FORM),
            ("binary=true", "remove binary"),
            ("two_phase=on", "remove two_phase"),
            ("publication_names=p", "publication.name"),
            ("messages=perhaps", "true or false"),
            ("add-tables=public.t", "\"add-tables\" is not a pgoutput option"),
        ] {
            let reported = check_stream_params(wrong).unwrap_err();
            assert!(reported.contains(word), "{wrong}: {reported}");
        }
        let reported =
            |text, version| server_options(text, version).into_iter().map(|(name, value)| format!("{name}={value}"));
        assert_eq!(
            reported("messages=no;origin=NONE;binary=off", 160_000).collect::<Vec<_>>(),
            ["messages=false", "origin=none"]
        );
        assert_eq!(reported("origin=none", 150_000).collect::<Vec<_>>(), ["messages=true"]);
        assert_eq!(reported("messages=1", 130_000).count(), 0);
        assert!(whole_transactions("streaming = OFF") && !whole_transactions("streaming=parallel"));
        assert_eq!(stream_params("a=b; c = d=e ;f").collect::<Vec<_>>(), [("a", "b"), ("c", "d=e")]);
    }
}
