//! The parameters of a MySQL or MariaDB URL, as their clients and frameworks write them, for a source and for a target. Pure.

use super::url::{
    AUTHENTICATION, AWS_REGION,
    Kind::{Choice, Dropped, File, Number, Text},
    POOL, Parameter, Parser, Result, SOCKET_TIMEOUT, Url,
};

/// The error for a CA beside a mode that verifies nothing.
pub const IGNORED_CA: &str =
    "this ssl-mode would ignore ssl-ca, or the trust store; use the mode VERIFY_IDENTITY or VERIFY_CA";

const BOOLEAN: &[&str] = &["true", "false"];
const PARAMETERS: &[Parameter] = &[
    (&["sslMode", "sslmode", "ssl-mode"], Text),
    (&["sslrootcert", "ssl-ca"], File),
    (&["sslcert", "ssl-cert"], File),
    (&["sslkey", "ssl-key"], File),
    (&["user"], Text),
    (&["password"], Text),
    (&["connect_timeout"], Number),
    (&["connectTimeout"], Number),
    (&["useSSL", "useSsl"], Choice(BOOLEAN)),
    (&["requireSSL"], Choice(BOOLEAN)),
    (&["verifyServerCertificate"], Choice(BOOLEAN)),
    (&["sslaccept"], Choice(&["strict", "accept_invalid_certs"])),
    (&["allowPublicKeyRetrieval"], Choice(&["true"])),
    (&["charset", "encoding", "characterEncoding", "useUnicode", "serverTimezone", "parseTime"], Dropped),
    (&["reconnect", "autoReconnect", "rewriteBatchedStatements"], Dropped),
    AUTHENTICATION,
    AWS_REGION,
    SOCKET_TIMEOUT,
    POOL,
];

/// Parses `scheme:rest`. The parameters that remain are `sslMode`, the three files, those of the authentication,
/// and the timeouts in milliseconds.
pub fn parse(parser: Parser<'_>, scheme: &str, rest: &str) -> Result<Url> {
    let mut url = parser.server(rest, PARAMETERS)?;
    url.take("allowPublicKeyRetrieval");
    if let Some(seconds) = url.take("connect_timeout") {
        url.set("connectTimeout", &format!("{seconds}000"));
    }
    if url.get("connectTimeout").is_some_and(|value| value.parse() == Ok(0_u32)) {
        url.take("connectTimeout");
        parser.ignore("connectTimeout");
    }
    let [uses, requires, verifies] =
        ["useSSL", "requireSSL", "verifyServerCertificate"].map(|name| url.take(name).map(|value| value == "true"));
    let accepts = url.take("sslaccept");
    // The strongest request decides. MariaDB's driver verifies the host whenever it uses TLS.
    let implied = if accepts.as_deref() == Some("strict") || (scheme == "mariadb" && uses == Some(true)) {
        Some("VERIFY_IDENTITY")
    } else if verifies == Some(true) {
        Some("VERIFY_CA")
    } else if uses == Some(true) || requires == Some(true) || accepts.is_some() {
        Some(if url.has("sslrootcert") { "VERIFY_CA" } else { "REQUIRED" })
    } else {
        uses.map(|_| "DISABLED")
    };
    match (url.has("sslMode"), implied) {
        (true, Some(_)) => return Err(parser.invalid("several parameters choose the TLS mode; keep only ssl-mode")),
        (false, Some(mode)) => url.set("sslMode", mode),
        (false, None) if url.has("authentication") => url.set("sslMode", "VERIFY_IDENTITY"),
        // As in MySQL's client, naming a CA asks for verification.
        (false, None) if url.has("sslrootcert") => url.set("sslMode", "VERIFY_CA"),
        _ => {}
    }
    Ok(url)
}
