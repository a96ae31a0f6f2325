//! The parameters of a PostgreSQL URL, as libpq, providers and frameworks write them. Pure.
//!
//! A parameter that concerns security is honoured or rejected. Only those that configure a framework's own pool are dropped.

use levada_connector_cdc::mirror::url::{
    Kind::{Choice, File, Number, Roots, Text},
    Parameter, Parser, Result, SYSTEM_ROOTS, Url,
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
    (&["target_session_attrs", "targetServerType"], Choice(&["primary", "read-write", "any"])),
    (&["gssencmode"], Choice(&["disable"])),
    (&["pgbouncer"], Text),
    (&["connection_limit"], Number),
    (&["pool_timeout"], Number),
];

/// These ask for what a mirror does anyway, or configure a pool.
const WITHOUT_KEY: [&str; 5] = ["target_session_attrs", "gssencmode", "pgbouncer", "connection_limit", "pool_timeout"];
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
    // As in libpq, naming a CA asks for verification.
    match (url.get("sslmode"), url.get("sslrootcert")) {
        (None, Some(SYSTEM_ROOTS)) => url.set("sslmode", "verify-full"),
        (None | Some("require"), Some(_)) => url.set("sslmode", "verify-ca"),
        (Some("verify-full"), None) => url.set("sslrootcert", SYSTEM_ROOTS),
        (Some("disable" | "allow" | "prefer"), Some(_)) => {
            return Err(parser.invalid("this sslmode would ignore sslrootcert; use sslmode=verify-full or verify-ca"));
        }
        _ => {}
    }
    if url.get("sslmode") == Some("disable") && (url.has("sslcert") || url.get("channelBinding") == Some("require")) {
        return Err(parser.invalid("sslcert and channel_binding=require need TLS; remove sslmode=disable"));
    }
    Ok(url)
}
