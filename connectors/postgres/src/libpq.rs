//! The parameters of a PostgreSQL URL, as libpq, providers and frameworks write them. Pure.
//!
//! A parameter that concerns security is honoured or rejected. Those that tune a framework's own connections are
//! dropped with a warning.

use levada_table_sync::setup::url::{
    AUTHENTICATION, AWS_REGION,
    Kind::{Choice, Dropped, File, Number, Roots, Text},
    POOL, Parameter, Parser, Result, SOCKET_TIMEOUT, SYSTEM_ROOTS, Url,
};

pub(crate) const PARAMETERS: &[Parameter] = &[
    (&["sslmode"], Text),
    (&["sslrootcert"], Roots),
    (&["sslcert"], File),
    (&["sslkey"], File),
    (&["channel_binding", "channelBinding"], Choice(&["disable", "prefer", "require"])),
    (&["host"], Text),
    (&["port"], Text),
    (&["user"], Text),
    (&["password"], Text),
    (&["schema", "currentSchema"], Text),
    (&["application_name", "ApplicationName"], Text),
    (&["connect_timeout", "connectTimeout"], Number),
    (
        &["target_session_attrs", "targetServerType"],
        Choice(&["primary", "master", "preferPrimary", "read-write", "any"]),
    ),
    (&["gssencmode", "gssEncMode"], Choice(&["disable"])),
    (&["ssl"], Choice(&["true", "false", "require"])),
    (&["sslaccept"], Choice(&["strict", "accept_invalid_certs"])),
    (&["options"], Text),
    (&["keepalives", "keepalives_idle", "keepalives_interval", "keepalives_count", "tcp_user_timeout"], Dropped),
    (&["pgbouncer", "supa", "client_encoding", "prepareThreshold", "reWriteBatchedInserts", "stringtype"], Dropped),
    AUTHENTICATION,
    AWS_REGION,
    SOCKET_TIMEOUT,
    POOL,
];

/// These ask for what a mirror does anyway.
const WITHOUT_KEY: [&str; 2] = ["target_session_attrs", "gssencmode"];
/// The start-up options that make no difference to a source. The last two repeat the host name, which TLS sends.
const HARMLESS_OPTIONS: [&str; 6] =
    ["search_path", "timezone", "statement_timeout", "idle_in_transaction_session_timeout", "endpoint", "project"];
/// The connectors use the names of the JDBC driver.
const JDBC_NAMES: [(&str, &str); 3] = [
    ("channel_binding", "channelBinding"),
    ("application_name", "ApplicationName"),
    ("connect_timeout", "connectTimeout"),
];

/// Gives the parameters the names and values that mean the same to the connectors.
pub(crate) fn translate(parser: Parser<'_>, mut url: Url) -> Result<Url> {
    url.parameters.retain(|(name, _)| !WITHOUT_KEY.contains(name));
    for (name, _) in &mut url.parameters {
        *name = JDBC_NAMES.iter().find(|(own, _)| own == name).map_or(*name, |(_, jdbc)| *jdbc);
    }
    if url.get("schema").is_some_and(|schema| schema.contains([',', '.', '"', '$'])) {
        return Err(parser.invalid("the parameter schema takes one name, without any of , . \" $"));
    }
    if url.has("sslcert") && !url.has("sslkey") {
        return Err(
            parser.invalid("sslcert needs sslkey; if it is the CA's certificate, as in Prisma, write sslrootcert")
        );
    }
    // The JDBC driver's `ssl=true` and Prisma's `sslaccept=strict` ask for full verification.
    let (ssl, is_strict) = (url.take("ssl"), url.take("sslaccept").as_deref() == Some("strict"));
    match (url.get("sslmode"), ssl.as_deref(), is_strict) {
        (Some("disable" | "allow" | "prefer"), Some("true" | "require"), _) | (Some("disable"), _, true) => {
            return Err(parser.invalid("this sslmode contradicts ssl or sslaccept; keep only sslmode"));
        }
        (_, _, true) | (None, Some("true"), _) => url.set("sslmode", "verify-full"),
        (None, Some("require"), _) => url.set("sslmode", "require"),
        (None, Some(_), _) => url.set("sslmode", "disable"),
        _ => {}
    }
    // As in libpq, naming a CA asks for verification.
    match (url.get("sslmode"), url.get("sslrootcert")) {
        (None, _) if url.has("authentication") => url.set("sslmode", "verify-full"),
        (None, Some(SYSTEM_ROOTS)) => url.set("sslmode", "verify-full"),
        (None | Some("require"), Some(_)) => url.set("sslmode", "verify-ca"),
        (Some("verify-full"), None) => url.set("sslrootcert", SYSTEM_ROOTS),
        _ => {}
    }
    Ok(url)
}

/// Rejects the start-up `options` that a source would have to apply.
pub(crate) fn check_source_options(parser: Parser<'_>, options: &str) -> Result<()> {
    let is_harmless = |word: &str| {
        let name = word.trim_start_matches("-c").trim_start_matches("--").split('=').next().unwrap_or_default();
        name.is_empty() || HARMLESS_OPTIONS.iter().any(|known| known.eq_ignore_ascii_case(name))
    };
    if options.split([' ', '+']).all(is_harmless) {
        if !options.is_empty() {
            parser.ignore("options");
        }
        return Ok(());
    }
    let known = HARMLESS_OPTIONS.join(", ");
    Err(parser.invalid(format!(
        "the parameter options takes only {known}; SET others in the key database.initial.statements"
    )))
}

/// What a connection with this `sslmode` and these parameters would ignore.
pub(crate) fn ignored_security<'a>(mode: &str, get: impl Fn(&str) -> Option<&'a str>) -> Option<String> {
    let (mode, has) = (mode.to_ascii_lowercase(), |name: &str| get(name).is_some_and(|value| !value.is_empty()));
    if has("sslrootcert") && ["disable", "allow", "prefer", "require"].contains(&mode.as_str()) {
        return Some(format!("sslmode={mode} would ignore sslrootcert; use sslmode=verify-full or verify-ca"));
    }
    (mode == "disable" && (has("sslcert") || get("channelBinding") == Some("require")))
        .then(|| "sslcert and channel_binding=require need TLS; remove sslmode=disable".to_owned())
}
