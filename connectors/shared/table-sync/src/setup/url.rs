//! Splits the URL of a source or target. No error quotes a part that could belong to a password (invariant 12).

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use std::{
    cell::RefCell,
    path::{Path, PathBuf},
};

/// Why a request does not describe a mirror.
#[derive(Debug, thiserror::Error)]
#[error("{part}: {reason}")]
pub struct InvalidMirror {
    part: &'static str,
    reason: String,
}

impl InvalidMirror {
    /// An error in this `part` of the request.
    pub fn new(part: &'static str, reason: impl Into<String>) -> Self {
        Self { part, reason: reason.into() }
    }
}

/// The result of parsing a request.
pub type Result<T, E = InvalidMirror> = std::result::Result<T, E>;

/// Stands for the CA certificates of the operating system.
pub const SYSTEM_ROOTS: &str = "system";
const ESCAPING: &str = "in a user or password, write @ / ? # & % as %40 %2F %3F %23 %26 %25";

/// The characters that are escaped in a JDBC URL.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'/');

/// What a parameter's value is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Any string.
    Text,
    /// A file, which may be relative to the caller's directory.
    File,
    /// A file, or [`SYSTEM_ROOTS`].
    Roots,
    /// A number up to 65535.
    Number,
    /// One of these values.
    Choice(&'static [&'static str]),
    /// A time limit that only a target has. It cannot be turned off, so 0 is reported like [`Self::Dropped`].
    TargetTimeout,
    /// It means nothing to a mirror, which is reported. Its spellings may be different parameters.
    Dropped,
}

/// A parameter's spellings, of which the first is used from then on, and its kind.
pub type Parameter = (&'static [&'static str], Kind);

/// The time limit of a sink's batch, in the unit of the database's JDBC driver.
pub const SOCKET_TIMEOUT: Parameter = (&["socketTimeout"], Kind::TargetTimeout);

/// The cloud whose token takes the place of the password.
pub const AUTHENTICATION: Parameter = (&["authentication"], Kind::Choice(&["aws-iam", "gcp-iam", "azure-entra"]));
/// The region of that token on AWS.
pub const AWS_REGION: Parameter = (&["aws.region"], Kind::Text);

/// What configures the pools and sockets of frameworks.
pub const POOL: Parameter = (
    &["connection_limit", "pool", "pool_timeout", "socket_timeout", "statement_cache_size", "tcpKeepAlive"],
    Kind::Dropped,
);

/// The parts of `[USER[:PASSWORD]@]HOSTS[/PATH][?QUERY]`. Only `hosts` and `path` are not decoded.
#[derive(Default)]
pub struct Url {
    /// The user.
    pub user: Option<String>,
    /// The password.
    pub password: Option<String>,
    /// The hosts with their ports, separated by commas.
    pub hosts: String,
    /// The path without its first slash.
    pub path: String,
    /// The parameters, each under its first spelling.
    pub parameters: Vec<(&'static str, String)>,
}

impl Url {
    /// Removes a parameter.
    pub fn take(&mut self, name: &str) -> Option<String> {
        let place = self.parameters.iter().position(|(known, _)| *known == name)?;
        Some(self.parameters.remove(place).1)
    }

    /// Whether it has a parameter.
    pub fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// The value of a parameter.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.parameters.iter().find(|(known, _)| *known == name).map(|(_, value)| value.as_str())
    }

    /// Adds or replaces a parameter.
    pub fn set(&mut self, name: &'static str, value: &str) {
        match self.parameters.iter_mut().find(|(known, _)| *known == name) {
            Some((_, old)) => value.clone_into(old),
            None => self.parameters.push((name, value.to_owned())),
        }
    }
}

/// Parses the URL of one side of a mirror.
#[derive(Clone, Copy)]
pub struct Parser<'a> {
    /// `source` or `target`.
    pub side: &'static str,
    /// What relative paths refer to.
    pub directory: Option<&'a str>,
    /// The password that applies if the URL has none.
    pub password: Option<&'a str>,
    /// Collects the side and the name of each parameter that has no effect.
    pub ignored: &'a RefCell<Vec<(&'static str, String)>>,
}

impl Parser<'_> {
    /// An error in this URL.
    pub fn invalid(self, reason: impl Into<String>) -> InvalidMirror {
        InvalidMirror::new(self.side, reason)
    }

    /// Notes that a known parameter has no effect.
    pub fn ignore(self, name: &str) {
        self.ignored.borrow_mut().push((self.side, name.to_owned()));
    }

    /// Parses what follows `SCHEME://`.
    pub fn url(self, text: &str, known: &[Parameter]) -> Result<Url> {
        let (authority, rest) = text.split_at(text.find(['/', '?']).unwrap_or(text.len()));
        // Otherwise the end of a password with a slash would become a host's or database's name, which errors quote.
        if rest.contains(['@', '#']) {
            return Err(self.invalid(format!("the URL has @ or # after its host; {ESCAPING}")));
        }
        let (login, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        if !hosts.split(',').all(is_address) {
            return Err(self.invalid(format!("the URL's host or port is not valid; {ESCAPING}")));
        }
        let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
        let given = |text: &str| self.decode(text).map(|text| Some(text).filter(|text| !text.is_empty()));
        Ok(Url {
            user: given(user)?,
            password: given(password)?,
            hosts: hosts.to_owned(),
            path: path.strip_prefix('/').unwrap_or(path).to_owned(),
            parameters: self.parameters(query, known)?,
        })
    }

    /// Parses what follows `SCHEME:` for a server. The result has a user, decoded hosts with any port, and the database in `path`.
    pub fn server(self, text: &str, known: &[Parameter]) -> Result<Url> {
        let mut url = self.url(text.strip_prefix("//").unwrap_or_default(), known)?;
        url.user = url.take("user").or(url.user);
        url.password = url.take("password").or(url.password).or_else(|| self.password.map(str::to_owned));
        url.path = self.decode(&url.path)?;
        let written = self.decode(&url.hosts)?;
        let port = url.take("port");
        url.hosts = url.take("host").unwrap_or(written);
        if url.hosts.is_empty() || url.hosts.starts_with(':') || url.user.is_none() || url.path.is_empty() {
            return Err(self.invalid("the URL needs a user, a host and a database, as in USER@HOST:PORT/DATABASE"));
        }
        if let Some(port) = port {
            if port.parse::<u16>().is_err() || url.hosts.contains(',') || split_port(&url.hosts).1.is_some() {
                return Err(self.invalid("the parameter port must be a number, and needs one host without a port"));
            }
            url.hosts = format!("{}:{port}", url.hosts);
        }
        Ok(url)
    }

    /// Parses a query, and rejects the parameters that are not `known`.
    pub fn parameters(self, query: &str, known: &[Parameter]) -> Result<Vec<(&'static str, String)>> {
        let mut parameters = Vec::new();
        for (place, pair) in query.split('&').filter(|pair| !pair.is_empty()).enumerate() {
            let Some((name, value)) = pair.split_once('=').filter(|(_, value)| !value.is_empty()) else {
                return Err(self.invalid(format!("a parameter of the URL has no value; {ESCAPING}")));
            };
            let Some((names, kind)) = known.iter().find(|(names, _)| names.contains(&name)) else {
                let all: Vec<_> =
                    known.iter().filter(|(_, kind)| *kind != Kind::Dropped).map(|(names, _)| names[0]).collect();
                let fix = if all.is_empty() { "none".to_owned() } else { all.join(", ") };
                // After an unescaped &, the name would be the rest of a password.
                let which = if place == 0 {
                    format!("the unknown parameter {name}")
                } else {
                    format!("an unknown parameter in position {}", place + 1)
                };
                return Err(self.invalid(format!("the URL has {which}; it takes {fix}")));
            };
            if parameters.iter().any(|(earlier, _)| *earlier == names[0]) {
                return Err(self.invalid(format!("the URL has the parameter {name} twice")));
            }
            let value = self.decode(value)?;
            let value = match kind {
                Kind::TargetTimeout if value.parse::<u32>().is_err() => {
                    return Err(self.invalid(format!("the parameter {name} must be a number up to {}", u32::MAX)));
                }
                Kind::TargetTimeout if self.side == "target" && value.parse() != Ok(0_u32) => value,
                Kind::TargetTimeout | Kind::Dropped => {
                    self.ignore(name);
                    continue;
                }
                Kind::Roots if value == SYSTEM_ROOTS => value,
                Kind::File | Kind::Roots => self.absolute(&value)?,
                Kind::Number if value.parse::<u16>().is_err() => {
                    return Err(self.invalid(format!("the parameter {name} must be a number up to {}", u16::MAX)));
                }
                Kind::Choice(values) if !values.contains(&value.as_str()) => {
                    return Err(self.invalid(format!("the parameter {name} takes only: {}", values.join(", "))));
                }
                _ => value,
            };
            parameters.push((names[0], value));
        }
        Ok(parameters)
    }

    /// Resolves the escapes in a part of a URL.
    pub fn decode(self, text: &str) -> Result<String> {
        let is_escape = |rest: &str| rest.as_bytes().get(..2).is_some_and(|two| two.iter().all(u8::is_ascii_hexdigit));
        let decoded = percent_decode_str(text).decode_utf8().ok().filter(|_| text.split('%').skip(1).all(is_escape));
        let decoded = decoded.filter(|text| !text.contains('\0'));
        decoded.map(Into::into).ok_or_else(|| self.invalid(format!("the URL has an invalid % escape; {ESCAPING}")))
    }

    /// A path as the node must be given it.
    pub fn absolute(self, path: &str) -> Result<String> {
        if path.starts_with('~') {
            return Err(self.invalid("~ is not expanded in a path; write the directory's name"));
        }
        let path = Path::new(self.directory.unwrap_or_default()).join(path);
        if !path.is_absolute() {
            return Err(self.invalid("a path is relative; write its absolute path on the node"));
        }
        Ok(path.components().collect::<PathBuf>().to_string_lossy().into_owned())
    }
}

/// The host and the port of `host[:port]`. An IPv6 address is in brackets.
pub fn split_port(address: &str) -> (&str, Option<&str>) {
    match address.rsplit_once(':').filter(|_| !address.ends_with(']')) {
        Some((host, port)) => (host, Some(port)),
        None => (address, None),
    }
}

/// A pattern for this name.
pub fn literal(name: &str) -> String {
    let escaped =
        |c: char| (c.is_ascii() && !c.is_ascii_alphanumeric() && c != '_').then_some('\\').into_iter().chain([c]);
    name.chars().flat_map(escaped).collect()
}

/// A part of a URL with escapes.
pub fn encoded(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// The query of a URL with its `?`, or nothing.
pub fn query(parameters: &[(&str, String)]) -> String {
    let pairs: Vec<_> = parameters.iter().map(|(name, value)| format!("{name}={}", encoded(value))).collect();
    if pairs.is_empty() { String::new() } else { format!("?{}", pairs.join("&")) }
}

/// A stored URL or path without credentials and parameters.
pub fn for_display(url: &str) -> String {
    let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
    let rest = rest.split(['?', ';']).next().unwrap_or_default();
    match scheme {
        "" => rest.to_owned(),
        // On Azure, a container's name is in the place of the user.
        "abfss" | "abfs" | "wasbs" | "wasb" if !rest.contains(':') => format!("{scheme}://{rest}"),
        _ => format!("{scheme}://{}", rest.rsplit('@').next().unwrap_or_default()),
    }
}

/// The error for the first of these keys or parameters, which a connector does not know, that concerns security.
pub fn unknown_security<'a>(mut unknown: impl Iterator<Item = &'a str>) -> Option<String> {
    const WORDS: [&str; 7] = ["ssl", "tls", "cert", "auth", "gss", "binding", "peer"];
    let name = unknown.find(|name| WORDS.iter().any(|word| name.to_ascii_lowercase().contains(word)))?;
    Some(format!("the connector would ignore {name}; remove it, or spell it as the connector's reference does"))
}

fn is_address(address: &str) -> bool {
    let (host, port) = split_port(address);
    let is_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(inner) => inner.parse::<std::net::Ipv6Addr>().is_ok(),
        None => host.chars().all(|c| c.is_alphanumeric() || matches!(c, '.' | '-' | '_' | '%')),
    };
    is_host && port.is_none_or(|port| port.parse::<u16>().is_ok_and(|port| port > 0))
}
