//! Finds credentials inside ordinary configuration values: URLs, lists of headers and request bodies (invariant 12). Pure.

use crate::secrets::is_secret_key;

/// Endings of names, in lower case and without `-` and `_`, whose values are credentials.
const NAME_ENDINGS: [&str; 19] = [
    "authorization",
    "cookie",
    "pwd",
    "passwd",
    "passphrase",
    "signature",
    "credential",
    "credentials",
    "jwt",
    "apikey",
    "accesskey",
    "accountkey",
    "appkey",
    "applicationkey",
    "authkey",
    "functionskey",
    "licensekey",
    "privatekey",
    "subscriptionkey",
];
/// Names that mean a credential as a URL parameter, and often something else in a body.
const PARAMETER_NAMES: [&str; 7] = ["key", "sig", "auth", "pass", "pw", "appid", "sas"];

/// Whether a secret key's value must be hidden. That is true unless the value is empty or consists of a single
/// placeholder.
pub fn is_literal(value: &str) -> bool {
    let placeholder = value.strip_prefix("${").and_then(|rest| rest.strip_suffix('}'));
    !value.is_empty() && placeholder.is_none_or(|inside| inside.contains('}'))
}

/// Whether the value of `key` must be hidden where a configuration is shown. `is_declared` says that a plugin declares
/// the key as a password.
pub fn is_hidden(key: &str, value: &str, is_declared: bool) -> bool {
    // A database URL is declared as a password only because it may contain one, and a key such as `oauth2.token.url`
    // only mentions a secret. Another declared URL, such as a webhook's, may be a secret as a whole.
    let schemes: &[&str] = if is_declared { &["jdbc:"] } else { &["jdbc:", "http://", "https://"] };
    let is_address = key.ends_with("url") && schemes.iter().any(|scheme| value.starts_with(scheme));
    let is_secret = (is_declared || is_secret_key(key)) && is_literal(value);
    (is_secret && (!is_address || may_hold_credential(value))) || !embedded(key, value).is_empty()
}

/// Whether a URL may have a credential in the syntax of any driver, beyond those that [`embedded`] knows.
fn may_hold_credential(url: &str) -> bool {
    let is_given = |rest: &str| {
        let after_placeholder = rest.strip_prefix("${").and_then(|rest| rest.split_once('}')).map(|(_, after)| after);
        after_placeholder.is_none_or(|after| !after.is_empty() && !after.starts_with(['&', ';', ',', ')']))
    };
    let has_parameter = url.match_indices('=').any(|(at, _)| {
        let name = url[..at].trim_end().rsplit(|c: char| !c.is_ascii_alphanumeric() && c != '_').next();
        let (name, value) = (name.unwrap_or_default().to_ascii_lowercase(), &url[at + 1..]);
        let is_suspect = ["pass", "auth", "cred"].iter().any(|part| name.contains(part)) || name.ends_with("key");
        (is_suspect || is_credential_parameter(&name, value)) && is_given(value)
    });
    let user = url.split_once("://").and_then(|(_, rest)| rest.rsplit_once('@')).map(|(user, _)| user);
    let password = user.and_then(|user| user.split_once(':')).map(|(_, password)| password);
    has_parameter || password.is_some_and(is_literal) || url.to_ascii_lowercase().contains("%3d")
}

/// The credentials inside the value of `key`. Placeholders are not credentials.
pub fn embedded<'a>(key: &str, value: &'a str) -> Vec<&'a str> {
    let mut found = Vec::new();
    for url in value.split("://").skip(1) {
        let (authority, rest) = url.split_at(url.find(['/', '?', '#']).unwrap_or(url.len()));
        let user = authority.rsplit_once('@').map(|(user, _)| user);
        found.extend(user.and_then(|user| user.split_once(':')).map(|(_, password)| password));
        if value.contains("http://") || value.contains("https://") {
            let path = rest.split(['?', '#', ',', ' ']).next().unwrap_or_default();
            found.extend(path.split('/').chain(user).filter(|part| looks_random(part)));
        }
    }
    // `jdbc:oracle:thin:user/password@host`
    let oracle = value.strip_prefix("jdbc:oracle:").and_then(|rest| rest.rsplit_once('@')?.0.split_once('/'));
    found.extend(oracle.map(|(_, password)| password));
    let is_body = key.ends_with("body");
    let is_form = is_body && !value.trim_start().starts_with(['<', '{', '[']);
    // Azure's connection strings and shared access signatures have parameters too.
    let is_azure = value.contains("AccountKey=") || value.contains("&sig=");
    if is_form || is_azure || value.contains("://") || value.starts_with("jdbc:") || key.contains("request.param") {
        // JDBC drivers separate parameters with `;` (SQL Server, Db2, H2) or `,` (Teradata, MySQL). A password may
        // begin with either character, so each separator is tried on its own.
        let pieces = value.split(['?', '&']);
        let pieces = pieces.flat_map(|piece| [piece].into_iter().chain(piece.split(';')).chain(piece.split(',')));
        let parameters = pieces.filter_map(|parameter| parameter.split_once('='));
        found.extend(parameters.filter(|(name, value)| is_credential_parameter(name, value)).map(|(_, value)| value));
    }
    if key.contains("headers") {
        let headers = value.split(['|', ',', ';', '\n']).filter_map(|header| header.split_once(':'));
        found.extend(headers.filter(|(name, _)| is_credential_name(name)).map(|(_, value)| value));
    }
    if is_body || key.ends_with("jaas.config") {
        found.extend(quoted_fields(value).chain(elements(value)));
    }
    found.into_iter().map(without_scheme).filter(|value| is_literal(value)).collect()
}

/// The credential of an `Authorization` header's value.
pub(crate) fn without_scheme(value: &str) -> &str {
    let value = value.trim();
    let is_scheme = |word: &str| ["bearer", "basic", "token", "apikey"].iter().any(|it| word.eq_ignore_ascii_case(it));
    value.split_once(' ').filter(|(word, _)| is_scheme(word)).map_or(value, |(_, rest)| rest.trim())
}

fn is_credential_name(name: &str) -> bool {
    let name = name.trim().to_ascii_lowercase().replace(['-', '_'], "");
    is_secret_key(&name) || NAME_ENDINGS.iter().any(|end| name.ends_with(end))
}

fn is_credential_parameter(name: &str, value: &str) -> bool {
    let name = name.trim();
    is_credential_name(name)
        || PARAMETER_NAMES.iter().any(|known| name.eq_ignore_ascii_case(known))
        // The key of an Azure function.
        || (name == "code" && looks_random(value))
}

/// Whether a part of a URL looks generated, as the tokens in webhook URLs do.
fn looks_random(part: &str) -> bool {
    let is_uuid = part.len() == 36 && part.split('-').map(str::len).eq([8, 4, 4, 4, 12]);
    let is_random = |run: &str| {
        let count = |class: fn(&u8) -> bool| run.bytes().filter(class).count();
        let (digits, upper) = (count(u8::is_ascii_digit), count(u8::is_ascii_uppercase));
        let lower = run.len() - digits - upper;
        // A version number or year in a long name does not make the name look random, and neither does camel case.
        let digits_inside = run.trim_matches(|c: char| c.is_ascii_digit()).contains(|c: char| c.is_ascii_digit());
        run.len() >= 16 && ((digits >= 2 && digits_inside) || upper.min(lower) * 4 >= run.len())
    };
    !part.contains("${") && (is_uuid || part.split(|c: char| !c.is_ascii_alphanumeric()).any(is_random))
}

/// The values of `"name": "value"` and `name="value"` whose names are those of credentials.
fn quoted_fields(text: &str) -> impl Iterator<Item = &str> {
    text.match_indices([':', '=']).filter_map(|(at, _)| {
        let before = text[..at].trim_end().trim_end_matches('"');
        let name = before.rsplit(|c: char| !c.is_ascii_alphanumeric() && c != '_' && c != '-').next()?;
        let rest = text[at + 1..].trim_start().strip_prefix('"').filter(|_| is_credential_name(name))?;
        let mut escaped = false;
        let end = rest.find(|c| {
            let is_end = c == '"' && !escaped;
            escaped = c == '\\' && !escaped;
            is_end
        })?;
        Some(&rest[..end])
    })
}

/// The text of XML elements whose names are those of credentials.
fn elements(text: &str) -> impl Iterator<Item = &str> {
    let tags = text.split('<').skip(1).filter_map(|piece| piece.split_once('>'));
    let is_named = |tag: &str| !tag.starts_with('/') && tag.split(' ').next().is_some_and(is_credential_name);
    tags.filter(move |(tag, _)| is_named(tag)).map(|(_, content)| content)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_credential_inside_a_value() {
        for (key, value, expected) in [
            ("url", "http://u:pw@host/x", "pw"),
            ("url", "https://a/,https://u:p@w@b", "p@w"),
            ("url", "https://h/maps?q=a&key=AIza-1", "AIza-1"),
            ("url", "https://h/blob?sv=2024&sig=a%2Bb", "a%2Bb"),
            ("url", "https://h/api/f?code=a1B2c3D4e5F6g7H8i9==", "a1B2c3D4e5F6g7H8i9=="),
            ("http.api.url", "https://h/services/T0001/B0002/kQwErTyUiOpAsDfGhJkLzXcV", "kQwErTyUiOpAsDfGhJkLzXcV"),
            ("url", "https://h/bot12:0f3a9c1d77be4e02a1/send", "bot12:0f3a9c1d77be4e02a1"),
            ("url", "https://h/ping/123e4567-e89b-12d3-a456-426614174000", "123e4567-e89b-12d3-a456-426614174000"),
            ("azblob.sas.token", "sv=2024&sp=rl&sig=a%2Bb", "a%2Bb"),
            ("azure.storage.connection.string", "AccountName=a;AccountKey=a2V5==", "a2V5=="),
            ("connection.url", "jdbc:oracle:thin:u/pw@//h:1521/db", "pw"),
            ("headers", "Accept:text/plain|Authorization: Bearer t", "t"),
            ("headers", "Ocp-Apim-Subscription-Key: k", "k"),
            ("http.request.body", r#"{"key": "order", "auth": {"api_key" : "a\"b"}}"#, r#"a\"b"#),
            ("http.request.body", "user=u&password=pw", "pw"),
            ("http.request.body", r#"<a><w:Password Type="text">pw</w:Password> </a>"#, "pw"),
            ("producer.override.sasl.jaas.config", r#"Module required username="u" password="pw";"#, "pw"),
        ] {
            let mut found = embedded(key, value);
            found.dedup();
            assert_eq!(found, [expected], "{value}");
        }
    }

    #[test]
    fn ordinary_values_and_placeholders_hold_none() {
        for (key, value) in [
            ("url", "http://host:80/a:b@c"),
            ("url", "http://u@host"),
            ("url", "http://u:${env:PW}@host/${env:A1B2C3D4E5F6G7H8I9}?key=${env:KEY}"),
            ("url", "https://h/v2/getCustomerOrdersByRegion/quarterlyreports2024?code=DE&sort_key=id"),
            ("url", "a://"),
            ("url", "u:pw@host"),
            ("headers", "Idempotency-Key: 1"),
            ("http.request.body", r#"{"token": "${env:TOKEN}", "query": "password"}"#),
            ("topic", ""),
        ] {
            assert_eq!(embedded(key, value), [""; 0], "{value}");
        }
    }

    #[test]
    fn only_whole_placeholders_are_not_literal() {
        for shown in ["", "${file:/etc/db:password}"] {
            assert!(!is_literal(shown), "{shown}");
        }
        for hidden in ["x", "a${file:/x:y}", "${file:/x:y}a", "${x}secret${y}", "${x"] {
            assert!(is_literal(hidden), "{hidden}");
        }
    }

    #[test]
    fn an_address_is_hidden_only_if_it_may_hold_a_credential() {
        for (url, hidden) in [
            ("jdbc:sqlite:first.db", false),
            ("jdbc:mysql://app@h:3306/d?sslMode=REQUIRED&allowPublicKeyRetrieval=true", false),
            ("jdbc:postgresql://h/d?user=u&password=${env:PW}&ssl=true", false),
            ("jdbc:postgresql://h/d?password=${env:PW}x", true),
            ("jdbc:postgresql://h/d?options=-c%20password%3Dx", true),
            ("jdbc:mysql://u:p/w@h/d", true),
            ("jdbc:mysql://address=(host=h)(password=x)/d", true),
            ("jdbc:db2://h/d:password=x;", true),
            ("jdbc:oracle:thin:u/pw@h", true),
            ("https://hooks.example/team/room", true),
        ] {
            assert_eq!(is_hidden("connection.url", url, true), hidden, "{url}");
        }
        assert!(!is_hidden("oauth2.token.url", "https://h/token", false));
        assert!(is_hidden("db.password", "jdbc:x", false));
    }
}
