//! Classifies logged statements, and finds the tables that they affect.
//!
//! The server has accepted each statement, so this is not a full parser. What it does not recognize counts as a change
//! of unknown tables.

use super::tokens::{Dialect, Token, Tokens};
use std::fmt;

/// A statement with more tables than this counts as a change of unknown tables (invariant 9).
const MAX_TABLES: usize = 100_000;
/// Options between a verb and its table.
const MODIFIERS: &[&str] = &["LOW_PRIORITY", "HIGH_PRIORITY", "DELAYED", "IGNORE", "INTO"];
const DATABASE: &[&str] = &["DATABASE", "SCHEMA"];
const TABLE: &[&str] = &["TABLE", "TABLES"];

/// A table, in the spelling of the statement.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct TableName {
    pub database: String,
    pub table: String,
}

/// The id of an XA transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Xid {
    pub format: i32,
    pub global: Vec<u8>,
    pub branch: Vec<u8>,
}

/// What a statement does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Statement {
    Begin,
    Commit,
    Rollback,
    /// The name is in lowercase, because the server ignores its case.
    Savepoint(String),
    RollbackTo(String),
    XaStart(Xid),
    XaEnd(Xid),
    XaCommit(Xid),
    XaRollback(Xid),
    Truncate(TableName),
    Rename {
        /// The old and new names, which apply in this order.
        pairs: Vec<(TableName, TableName)>,
        /// MariaDB's `IF EXISTS`, with which it also logs the pairs whose tables are missing.
        is_conditional: bool,
    },
    /// Also `CREATE INDEX` and `DROP INDEX`.
    AlterTable {
        table: TableName,
        renamed_to: Option<TableName>,
        /// Rows may be added or removed without row events, as by `DROP PARTITION`.
        moves_rows: bool,
        /// The table with which a partition is exchanged, or from or to which it is converted.
        other: Option<TableName>,
    },
    CreateTable {
        table: TableName,
        /// MariaDB's `OR REPLACE`.
        replaces: bool,
        /// MySQL's `START TRANSACTION`: the rows of a `CREATE TABLE ... SELECT` and a commit follow.
        begins: bool,
    },
    DropTables(Vec<TableName>),
    /// `OPTIMIZE TABLE` or `REPAIR TABLE`.
    Rebuild(Vec<TableName>),
    CreateDatabase(String),
    AlterDatabase(String),
    /// Also MariaDB's `CREATE OR REPLACE DATABASE`.
    DropDatabase(String),
    /// A change of rows that is logged without them, and the tables that it may write. An empty list means any table.
    Change(Vec<TableName>),
    /// A statement that affects no table's rows or columns.
    Other,
}

impl Statement {
    /// `database` is the session's default database.
    pub(super) fn parse(sql: &str, database: &str, dialect: Dialect) -> Self {
        Parser { tokens: Tokens::new(sql, dialect), database }.statement().unwrap_or(Self::Change(Vec::new()))
    }
}

struct Parser<'a> {
    tokens: Tokens<'a>,
    database: &'a str,
}

impl Parser<'_> {
    fn statement(&mut self) -> Option<Statement> {
        // MariaDB's `SET STATEMENT variable = value FOR statement`.
        while self.tokens.accept(&["SET"]) {
            if !self.tokens.accept(&["STATEMENT"]) {
                return Some(Statement::Other);
            }
            self.skip_past(&["FOR"])?;
        }
        let Some(verb) = self.tokens.advance() else { return Some(Statement::Other) };
        let Token::Word(verb) = verb else { return None };
        Some(match &*verb.to_ascii_uppercase() {
            "BEGIN" | "START" => Statement::Begin,
            "COMMIT" => Statement::Commit,
            "ROLLBACK" if self.skip_past(&["TO"]).is_none() => Statement::Rollback,
            "ROLLBACK" => {
                let first = self.name()?;
                Statement::RollbackTo(self.name().unwrap_or(first).to_lowercase())
            }
            "SAVEPOINT" => Statement::Savepoint(self.name()?.to_lowercase()),
            "XA" => self.xa()?,
            "TRUNCATE" => {
                self.tokens.accept(&["TABLE"]);
                Statement::Truncate(self.table()?)
            }
            "RENAME" => self.rename()?,
            "ALTER" => self.alter()?,
            "CREATE" => self.create()?,
            "DROP" => self.drop_object()?,
            "INSERT" | "REPLACE" => {
                while self.tokens.accept(MODIFIERS) {}
                Statement::Change(vec![self.table()?])
            }
            "UPDATE" => self.references(&["SET"])?,
            "DELETE" => self.references(&["WHERE"])?,
            "LOAD" => {
                self.skip_past(&["TABLE"])?;
                Statement::Change(vec![self.table()?])
            }
            "ANALYZE" if self.tokens.accept(&["TABLE", "TABLES", "LOCAL", "NO_WRITE_TO_BINLOG"]) => Statement::Other,
            "OPTIMIZE" | "REPAIR" if self.tokens.accept(TABLE) => {
                self.list(Self::table).map_or(Statement::Other, Statement::Rebuild)
            }
            "FLUSH" | "GRANT" | "INSTALL" | "OPTIMIZE" | "RELEASE" | "REPAIR" | "REVOKE" | "UNINSTALL" => {
                Statement::Other
            }
            _ => return None,
        })
    }

    fn skip_past(&mut self, keywords: &[&str]) -> Option<()> {
        while !self.tokens.advance()?.is(keywords) {}
        Some(())
    }

    /// Skips `IF EXISTS` and `IF NOT EXISTS`.
    fn skip_condition(&mut self) {
        if self.tokens.accept(&["IF"]) {
            self.skip_past(&["EXISTS"]);
        }
    }

    fn name(&mut self) -> Option<String> {
        self.tokens.advance()?.name()
    }

    fn table(&mut self) -> Option<TableName> {
        self.tokens.accept_symbol('.');
        let first = self.name()?;
        if self.tokens.accept_symbol('.') {
            return Some(TableName { database: first, table: self.name()? });
        }
        Some(TableName { database: self.database.to_owned(), table: first })
    }

    /// Items that are separated by commas.
    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        self.skip_condition();
        let mut items = vec![item(self)?];
        while self.tokens.accept_symbol(',') {
            items.push(item(self).filter(|_| items.len() < MAX_TABLES)?);
        }
        Some(items)
    }

    /// The servers always log the id as `X'global',X'branch',format`.
    fn xa(&mut self) -> Option<Statement> {
        let verb = self.name()?;
        let mut part = || {
            self.tokens.accept(&["X"]);
            let Token::Text(digits) = self.tokens.advance()? else { return None };
            self.tokens.accept_symbol(',');
            hex::decode(digits).ok()
        };
        let xid = Xid { global: part()?, branch: part()?, format: self.name()?.parse::<u64>().ok()? as i32 };
        match &*verb.to_ascii_uppercase() {
            "START" | "BEGIN" => Some(Statement::XaStart(xid)),
            "END" => Some(Statement::XaEnd(xid)),
            "COMMIT" => Some(Statement::XaCommit(xid)),
            "ROLLBACK" => Some(Statement::XaRollback(xid)),
            _ => None,
        }
    }

    fn rename(&mut self) -> Option<Statement> {
        if !self.tokens.accept(TABLE) {
            return Some(Statement::Other);
        }
        let pair = |parser: &mut Self| {
            let old = parser.table()?;
            parser.skip_past(&["TO"])?;
            Some((old, parser.table()?))
        };

        let is_conditional = self.tokens.peek().is_some_and(|token| token.is(&["IF"]));
        self.list(pair).map(|pairs| Statement::Rename { pairs, is_conditional })
    }

    fn alter(&mut self) -> Option<Statement> {
        if self.tokens.accept(DATABASE) {
            let options = ["DEFAULT", "CHARACTER", "CHARSET", "COLLATE", "ENCRYPTION", "READ", "COMMENT"];
            let name = if self.tokens.accept(&options) { self.database.to_owned() } else { self.name()? };
            return Some(Statement::AlterDatabase(name));
        }
        self.tokens.accept(&["ONLINE"]);
        // With IGNORE, a new unique index deletes the duplicates.
        let mut moves_rows = self.tokens.accept(&["IGNORE"]);
        self.tokens.accept(&["ONLINE"]);
        if !self.tokens.accept(&["TABLE"]) {
            return Some(Statement::Other);
        }
        self.skip_condition();
        let (table, mut renamed_to, mut other) = (self.table()?, None, None);
        while let Some(token) = self.tokens.advance() {
            if token == Token::Symbol('.') {
                // A reserved word is a name here.
                self.tokens.advance();
            } else if token.is(&["RENAME"]) && !self.tokens.accept(&["COLUMN", "INDEX", "KEY"]) {
                let _ = self.tokens.accept(&["TO", "AS"]) || self.tokens.accept_symbol('=');
                renamed_to = Some(self.table()?);
            } else if token.is(&["TABLE"]) {
                (other, moves_rows) = (Some(self.table()?), true);
            } else if token.is(&["DROP", "TRUNCATE"]) {
                moves_rows |= self.tokens.accept(&["PARTITION"]);
            } else if token.is(&["DISCARD", "IMPORT"]) {
                moves_rows |= self.tokens.accept(&["PARTITION", "TABLESPACE"]);
            }
        }
        Some(Statement::AlterTable { table, renamed_to, moves_rows, other })
    }

    fn create(&mut self) -> Option<Statement> {
        let replaces = self.tokens.accept(&["OR"]) && self.tokens.accept(&["REPLACE"]);
        if self.tokens.accept(DATABASE) {
            self.skip_condition();
            return self.name().map(if replaces { Statement::DropDatabase } else { Statement::CreateDatabase });
        }
        if !self.tokens.accept(&["TABLE"]) {
            self.tokens.accept(&["UNIQUE", "FULLTEXT", "SPATIAL", "VECTOR"]);
            return self.index();
        }
        self.skip_condition();
        let (table, mut begins, mut depth) = (self.table()?, false, 0i64);
        while let Some(token) = self.tokens.advance() {
            match token {
                Token::Symbol('.') => _ = self.tokens.accept(&["SELECT", "TABLE", "VALUES"]),
                Token::Symbol('(') => depth += 1,
                Token::Symbol(')') => depth -= 1,
                // With row events, the server logs the definition instead of the query.
                _ if token.is(&["SELECT", "TABLE"]) || (depth == 0 && token.is(&["VALUES"])) => {
                    return Some(Statement::Change(vec![table]));
                }
                _ => begins |= token.is(&["START"]) && self.tokens.accept(&["TRANSACTION"]),
            }
        }
        Some(Statement::CreateTable { table, replaces, begins })
    }

    fn drop_object(&mut self) -> Option<Statement> {
        if self.tokens.accept(DATABASE) {
            self.skip_condition();
            return self.name().map(Statement::DropDatabase);
        }
        if self.tokens.accept(TABLE) { self.list(Self::table).map(Statement::DropTables) } else { self.index() }
    }

    /// The rest of `CREATE INDEX` or `DROP INDEX`. Other objects, such as views and temporary tables, do not matter.
    fn index(&mut self) -> Option<Statement> {
        if !self.tokens.accept(&["INDEX"]) {
            return Some(Statement::Other);
        }
        self.skip_past(&["ON"])?;
        Some(Statement::AlterTable { table: self.table()?, renamed_to: None, moves_rows: false, other: None })
    }

    /// Every name before `end` that stands where a table can. Some may be aliases or columns.
    fn references(&mut self, end: &[&str]) -> Option<Statement> {
        let (mut tables, mut expects_table, mut depth) = (Vec::new(), true, 0i64);
        while self.tokens.accept(MODIFIERS) {}
        while let Some(token) = self.tokens.peek().filter(|token| depth > 0 || !token.is(end)) {
            let precedes_table = matches!(token, Token::Symbol(',' | '('))
                || token.is(&["FROM", "JOIN", "STRAIGHT_JOIN", "USING", "OJ"]);
            if expects_table && !precedes_table && token.name().is_some() {
                let mut table = self.tokens.advance()?.name().filter(|_| tables.len() < MAX_TABLES)?;
                let mut database = self.database.to_owned();
                // `name.*` is a table without a database.
                if self.tokens.accept_symbol('.')
                    && let Some(second) = self.name()
                {
                    database = std::mem::replace(&mut table, second);
                }
                tables.push(TableName { database, table });
                // An option that is not a reserved word.
                expects_table = token.is(&["QUICK"]);
                continue;
            }
            depth += i64::from(token == Token::Symbol('(')) - i64::from(token == Token::Symbol(')'));
            expects_table = precedes_table;
            self.tokens.advance();
        }
        Some(Statement::Change(tables))
    }
}

impl TableName {
    /// Names some tables in a message, such as `table shop.orders`.
    pub(crate) fn list(tables: &[Self]) -> String {
        const MAX_NAMES: usize = 5;

        let names = tables.iter().take(MAX_NAMES).map(ToString::to_string).collect::<Vec<_>>().join(", ");
        match tables.len() {
            0 => "the tables".to_owned(),
            1 => format!("table {names}"),
            2..=MAX_NAMES => format!("the tables {names}"),
            count => format!("the tables {names} and {} more", count - MAX_NAMES),
        }
    }

    /// The database and the table.
    pub(crate) fn parts(&self) -> (&str, &str) {
        (&self.database, &self.table)
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.database, self.table)
    }
}

impl fmt::Display for Xid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "X'{}',X'{}',{}", hex::encode(&self.global), hex::encode(&self.branch), self.format)
    }
}
