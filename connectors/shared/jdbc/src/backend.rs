//! The kinds of database, and the schemes of their JDBC URLs.

/// The kind of database that a URL names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Backend {
    /// PostgreSQL.
    #[default]
    Postgres,
    /// MySQL. Either scheme reaches either server.
    MySql,
    /// MariaDB.
    MariaDb,
    /// SQLite.
    Sqlite,
}

impl Backend {
    /// The database of a URL, by its scheme alone.
    pub fn of_url(url: &str) -> Option<Self> {
        split_scheme(url).map(|(backend, _)| backend)
    }

    /// Its product name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Postgres => "PostgreSQL",
            Self::MySql => "MySQL",
            Self::MariaDb => "MariaDB",
            Self::Sqlite => "SQLite",
        }
    }

    /// A quoted identifier. SQLite gets backticks because it reads an unknown name in double quotes as a string.
    pub fn quote(self, name: &str) -> String {
        match self {
            Self::Postgres => format!("\"{}\"", name.replace('"', "\"\"")),
            _ => format!("`{}`", name.replace('`', "``")),
        }
    }

    pub(crate) fn form(self) -> &'static str {
        match self {
            Self::Postgres => "expected jdbc:postgresql://host:port/database?parameter=value",
            Self::MySql => "expected jdbc:mysql://host:port/database?parameter=value",
            Self::MariaDb => "expected jdbc:mariadb://host:port/database?parameter=value",
            Self::Sqlite => "expected jdbc:sqlite:/path/to/file.db",
        }
    }
}

pub(crate) fn split_scheme(url: &str) -> Option<(Backend, &str)> {
    let url = url.trim();
    let url = url.strip_prefix("jdbc:").unwrap_or(url);
    let (scheme, rest) = url.strip_prefix("aws-wrapper:").unwrap_or(url).split_once(':')?;
    let backend = match scheme {
        "postgresql" | "postgres" => Backend::Postgres,
        "mysql" => Backend::MySql,
        "mariadb" => Backend::MariaDb,
        "sqlite" => Backend::Sqlite,
        _ => return None,
    };
    Some((backend, rest))
}
