//! A rule of a target table that a row has violated, and the statement that lifts it.

use crate::quoting::identifier;
use levada_connector_api::Remedy;
use tokio_postgres::error::DbError;

/// The objects that an error of class 23 names. All names are quoted.
#[derive(Clone, Debug)]
pub struct Violation {
    schema: String,
    /// The table or the domain.
    owner: String,
    rule: Rule,
}

#[derive(Clone, Debug)]
enum Rule {
    NotNull(String),
    Check(String),
    ForeignKey(String),
    DomainNotNull,
    DomainCheck(String),
    /// A unique or exclusion constraint, or a unique index.
    Index(String),
    /// No partition takes the row. This is a name for a default partition.
    Partitions(String),
}

/// The names in the fields of an error.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Objects<'a> {
    pub schema: Option<&'a str>,
    pub table: Option<&'a str>,
    pub column: Option<&'a str>,
    pub datatype: Option<&'a str>,
    pub constraint: Option<&'a str>,
}

impl<'a> From<&'a DbError> for Objects<'a> {
    fn from(error: &'a DbError) -> Self {
        Self {
            schema: error.schema(),
            table: error.table(),
            column: error.column(),
            datatype: error.datatype(),
            constraint: error.constraint(),
        }
    }
}

impl Violation {
    /// The violation that an error with this SQLSTATE reports.
    pub(crate) fn of(code: &str, objects: Objects<'_>) -> Option<Self> {
        let rule = match (code, objects.table, objects.constraint.map(identifier)) {
            ("23502", Some(_), _) => Rule::NotNull(identifier(objects.column?)),
            ("23502", None, _) => Rule::DomainNotNull,
            ("23514", Some(_), Some(name)) => Rule::Check(name),
            ("23514", None, Some(name)) => Rule::DomainCheck(name),
            ("23514", Some(table), None) => Rule::Partitions(identifier(&format!("default_{table}"))),
            ("23503", _, Some(name)) => Rule::ForeignKey(name),
            ("23505" | "23P01", _, Some(name)) => Rule::Index(name),
            _ => return None,
        };
        Some(Self { schema: identifier(objects.schema?), owner: identifier(objects.table.or(objects.datatype)?), rule })
    }

    /// Whether the row conflicts with another one.
    pub(crate) fn is_conflict(&self) -> bool {
        matches!(self.rule, Rule::Index(_))
    }

    /// Whether the same row could be valid at another time.
    pub(crate) fn involves_other_rows(&self) -> bool {
        matches!(self.rule, Rule::Index(_) | Rule::ForeignKey(_))
    }

    /// `written` is the table of the statement, if it is known. A partition inherits its rules from that one.
    pub(crate) fn remedy(&self, written: Option<&str>) -> Remedy {
        let (schema, owner) = (&self.schema, format!("{}.{}", self.schema, self.owner));
        let table = written.unwrap_or(&owner);
        let sql = match &self.rule {
            Rule::NotNull(column) => format!("ALTER TABLE {table} ALTER {column} DROP NOT NULL;"),
            Rule::Check(name) => format!("ALTER TABLE {table} DROP CONSTRAINT {name};"),
            Rule::DomainNotNull => format!("ALTER DOMAIN {owner} DROP NOT NULL;"),
            Rule::DomainCheck(name) => format!("ALTER DOMAIN {owner} DROP CONSTRAINT {name};"),
            Rule::Index(name) => {
                format!("ALTER TABLE {owner} DROP CONSTRAINT IF EXISTS {name}; DROP INDEX IF EXISTS {schema}.{name};")
            }
            Rule::ForeignKey(name) => {
                let sql = format!("ALTER TABLE {owner} DROP CONSTRAINT {name};");
                return Remedy::sql("To do without this foreign key, run in the target", sql);
            }
            Rule::Partitions(name) => {
                let sql = format!("CREATE TABLE {schema}.{name} PARTITION OF {owner} DEFAULT;");
                return Remedy::sql("Create the row's partition, or run in the target", sql);
            }
        };
        Remedy::sql("If the source no longer has this constraint, run in the target", sql)
    }
}
