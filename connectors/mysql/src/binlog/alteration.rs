//! What the clauses of an `ALTER TABLE` do to columns and their values.
//!
//! The server has accepted the statement, so only the first words of each clause are examined. A clause that is not known to
//! be harmless counts as a rewrite.

use super::{
    sql_type::SqlType,
    tokens::{Token, Tokens},
};
use levada_table_sync::Unlogged;

/// The words after `ADD` or `DROP` that begin something other than a column.
const OBJECTS: &[&str] =
    &["INDEX", "KEY", "UNIQUE", "FULLTEXT", "SPATIAL", "FOREIGN", "CHECK", "CONSTRAINT", "PARTITION"];
/// The first words of the clauses that change no value.
const HARMLESS: &[&str] = &[
    "ALGORITHM",
    "ALTER",
    "ANALYZE",
    "AUTO_INCREMENT",
    "CHARACTER",
    "CHARSET",
    "CHECK",
    "COALESCE",
    "COLLATE",
    "COMMENT",
    "DEFAULT",
    "DISABLE",
    "ENABLE",
    "ENGINE",
    "FORCE",
    "KEY_BLOCK_SIZE",
    "LOCK",
    "OPTIMIZE",
    "PARTITION",
    "REBUILD",
    "REMOVE",
    "ROW_FORMAT",
    "STATS_AUTO_RECALC",
    "STATS_PERSISTENT",
    "STATS_SAMPLE_PAGES",
];
/// The words with which a new column gets a value in the existing rows. `NOT NULL` gives it the type's zero.
const FILLING: &[&str] = &["NOT", "AS", "AUTO_INCREMENT", "SERIAL", "KEY", "TIMESTAMP"];
/// The words with which a definition numbers the rows that have zero or null.
const NUMBERING: &[&str] = &["AUTO_INCREMENT", "SERIAL"];
/// The words with which a definition selects a character set. A detour through `binary` reinterprets the bytes.
const RECODING: &[&str] = &["CHARACTER", "CHARSET", "COLLATE", "ASCII", "UNICODE", "BYTE"];

/// The effect of a clause. The clauses of a statement all refer to the names that the columns had before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Alteration {
    /// A new column, and whether the existing rows may get a value other than null.
    Add {
        name: String,
        fills: bool,
    },
    Drop(String),
    Rename {
        from: String,
        to: String,
    },
    /// A column gets a new definition, or all do with `None`. The catalog shows whether that keeps the values.
    Redefine(Option<String>, Redefinition),
    AddForeignKey,
    /// A foreign key may be dropped.
    DropConstraint,
    /// Rows enter or leave the table with a partition.
    Partition(Unlogged),
    /// Stored values may be different afterwards.
    Rewrite,
}

/// What a statement says about a column's new definition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Redefinition {
    /// Its type, unless that is unknown, or the definition may number rows or recode values.
    pub stated: Option<SqlType>,
    /// Whether the statement would have failed instead of adjusting a value.
    pub is_strict: bool,
}

impl Alteration {
    /// Whether a row that is read after it may have other columns or values than before.
    pub(crate) fn affects_reads(&self) -> bool {
        !matches!(self, Self::AddForeignKey | Self::Partition(_))
    }

    /// Whether earlier events may no longer give the table's rows, as far as the statement alone shows.
    pub(crate) fn may_change_rows(&self) -> bool {
        self.affects_reads() && !matches!(self, Self::Add { fills: false, .. })
    }
}

/// The effects of a statement. Any other statement than `ALTER TABLE` has none. `is_strict` is its session's mode.
pub(crate) fn alterations(mut tokens: Tokens<'_>, is_strict: bool) -> Vec<Alteration> {
    // `SET STATEMENT` may have selected another mode.
    let mut prefix = tokens.rest().take_while(|token| !token.is(&["TABLE"]));
    let is_strict = is_strict && !prefix.any(|token| token.is(&["SET", "IGNORE"]));

    let mut found = Vec::new();
    let mut defaulted = Vec::new();
    skip_table(&mut tokens);
    if tokens.rest().any(|token| token.is(&["REFERENCES"])) {
        found.push(Alteration::AddForeignKey);
    }

    while tokens.peek().is_some() {
        defaulted.extend(defaulted_column(tokens));
        if let Some(effects) = partition_effects(tokens) {
            // The rest of the statement lists partitions.
            found.extend(effects.iter().copied().map(Alteration::Partition));
            break;
        }

        if clause(&mut tokens, is_strict, &mut found).is_none() {
            found.push(Alteration::Rewrite);
        }
        skip_item(&mut tokens);
        tokens.advance();
    }

    // MariaDB also fills a new column with a default that another clause of the statement sets.
    for alteration in &mut found {
        if let Alteration::Add { name, fills } = alteration {
            *fills |= defaulted.contains(&name.to_lowercase());
        }
    }
    found
}

/// What a clause does to the rows, if it manages partitions.
fn partition_effects(mut tokens: Tokens<'_>) -> Option<&'static [Unlogged]> {
    let verb = tokens.advance()?;
    if verb.is(&["CONVERT"]) && tokens.accept(&["TABLE"]) {
        return Some(&[Unlogged::AttachedPartition]);
    }
    if !tokens.accept(&["PARTITION"]) {
        return None;
    }

    if verb.is(&["DROP", "CONVERT"]) {
        Some(&[Unlogged::DetachedPartition])
    } else if verb.is(&["EXCHANGE"]) {
        Some(&[Unlogged::DetachedPartition, Unlogged::AttachedPartition])
    } else if verb.is(&["TRUNCATE"]) {
        Some(&[Unlogged::ShrunkPartition])
    } else if verb.is(&["REORGANIZE"]) {
        // The server rejects ranges that cover less than before, but discards the rows that no new list has.
        let has = |keyword| tokens.rest().any(|token| token.is(&[keyword]));
        let has_ranges = has("THAN") && !has("IN");
        Some(if has_ranges { &[] } else { &[Unlogged::ShrunkPartition] })
    } else if verb.is(&["ADD", "ANALYZE", "CHECK", "COALESCE", "OPTIMIZE", "REBUILD"]) {
        Some(&[])
    } else {
        None
    }
}

/// The effect of the definition that a `MODIFY` or `CHANGE` gives a column.
fn redefinition(name: String, definition: Tokens<'_>, is_strict: bool) -> Alteration {
    if has_word(definition, &["AS"]) {
        return Alteration::Rewrite;
    }

    let may_convert = has_word(definition, NUMBERING) || has_word(definition, RECODING);
    let stated = SqlType::parse(definition).filter(|_| !may_convert);
    Alteration::Redefine(Some(name), Redefinition { stated, is_strict })
}

/// The column, in lowercase, to which an `ALTER COLUMN` clause gives a default other than null.
fn defaulted_column(mut tokens: Tokens<'_>) -> Option<String> {
    if !tokens.accept(&["ALTER"]) {
        return None;
    }

    tokens.accept(&["COLUMN"]);
    let name = column(&mut tokens)?;
    (tokens.accept(&["SET"]) && has_default(tokens)).then(|| name.to_lowercase())
}

/// Skips everything before a statement's first clause.
pub(super) fn skip_table(tokens: &mut Tokens<'_>) {
    while tokens.advance().is_some_and(|token| !token.is(&["TABLE"])) {}
    skip_condition(tokens);
    tokens.accept_symbol('.');
    tokens.advance();
    if tokens.accept_symbol('.') {
        tokens.advance();
    }
    if !tokens.accept(&["NOWAIT"]) && tokens.accept(&["WAIT"]) {
        tokens.advance();
    }
}

fn clause(tokens: &mut Tokens<'_>, is_strict: bool, found: &mut Vec<Alteration>) -> Option<()> {
    let verb = tokens.advance()?;
    if verb.is(&["ADD"]) {
        return addition(tokens, found);
    }
    let is_column = tokens.accept(&["COLUMN"]);
    if verb.is(&["DROP"]) && (is_column || !begins_object(*tokens)) {
        found.push(Alteration::Drop(column(tokens)?));
    } else if verb.is(&["DROP"]) && tokens.accept(&["FOREIGN", "CONSTRAINT"]) {
        found.push(Alteration::DropConstraint);
    } else if verb.is(&["DROP"]) {
        return tokens.accept(&["INDEX", "KEY", "CHECK", "PRIMARY"]).then_some(());
    } else if verb.is(&["RENAME"]) && is_column {
        let from = column(tokens)?;
        tokens.accept(&["TO"]);
        found.push(Alteration::Rename { from, to: column(tokens)? });
    } else if verb.is(&["CHANGE"]) {
        let from = column(tokens)?;
        found.push(Alteration::Rename { from: from.clone(), to: column(tokens)? });
        found.push(redefinition(from, *tokens, is_strict));
    } else if verb.is(&["MODIFY"]) {
        let name = column(tokens)?;
        found.push(redefinition(name, *tokens, is_strict));
    } else if verb.is(&["CONVERT"]) && tokens.accept(&["TO"]) {
        found.push(Alteration::Redefine(None, Redefinition { stated: None, is_strict }));
    } else if !verb.is(&["RENAME"]) && !verb.is(HARMLESS) {
        return None;
    }
    Some(())
}

fn addition(tokens: &mut Tokens<'_>, found: &mut Vec<Alteration>) -> Option<()> {
    if !tokens.accept(&["COLUMN"]) && begins_object(*tokens) {
        // A primary key turns nulls into zeros.
        return (!has_word(*tokens, &["PRIMARY", "VERSIONING"])).then_some(());
    }
    skip_condition(tokens);
    let is_list = tokens.accept_symbol('(');
    loop {
        if !begins_object(*tokens) {
            let name = column(tokens)?;
            found.push(Alteration::Add { name, fills: has_word(*tokens, FILLING) || has_default(*tokens) });
        }
        skip_item(tokens);
        if !is_list || tokens.advance()? == Token::Symbol(')') {
            return Some(());
        }
    }
}

/// `PERIOD`, `SYSTEM` and `VECTOR` are not reserved, so they may also be the names of columns.
pub(super) fn begins_object(mut tokens: Tokens<'_>) -> bool {
    tokens.accept(OBJECTS)
        || tokens.accept(&["PRIMARY"])
        || (tokens.accept(&["PERIOD", "SYSTEM", "VECTOR"])
            && tokens.accept(&["FOR", "IF", "VERSIONING", "INDEX", "KEY"]))
}

/// A column's name, which MariaDB lets a table qualify.
pub(super) fn column(tokens: &mut Tokens<'_>) -> Option<String> {
    skip_condition(tokens);
    let mut name = tokens.advance()?.name()?;
    while tokens.accept_symbol('.') {
        name = tokens.advance()?.name()?;
    }
    Some(name)
}

pub(super) fn skip_condition(tokens: &mut Tokens<'_>) {
    if tokens.accept(&["IF"]) {
        tokens.accept(&["NOT"]);
        tokens.accept(&["EXISTS"]);
    }
}

/// The next token of an item outside of parentheses. The comma or parenthesis that ends the item is not consumed.
pub(super) fn next_in_item<'a>(tokens: &mut Tokens<'a>) -> Option<Token<'a>> {
    let token = tokens.peek().filter(|token| !matches!(token, Token::Symbol(',' | ')')))?;
    tokens.advance();
    let mut depth = i64::from(token == Token::Symbol('('));
    while depth > 0 {
        let inner = tokens.advance()?;
        depth += i64::from(inner == Token::Symbol('(')) - i64::from(inner == Token::Symbol(')'));
    }
    Some(token)
}

pub(super) fn skip_item(tokens: &mut Tokens<'_>) {
    while next_in_item(tokens).is_some() {}
}

fn has_word(mut tokens: Tokens<'_>, words: &[&str]) -> bool {
    std::iter::from_fn(|| next_in_item(&mut tokens)).any(|token| token.is(words))
}

/// Whether an item has a default other than null. Of several, the server takes the last.
fn has_default(mut tokens: Tokens<'_>) -> bool {
    let mut has_default = false;
    while let Some(token) = next_in_item(&mut tokens) {
        if token.is(&["DEFAULT"]) {
            has_default = !tokens.accept(&["NULL"]);
        }
    }
    has_default
}

#[cfg(test)]
mod tests {
    use super::{super::tokens::Dialect, *};

    /// `+` adds a column, `*` adds and fills one, `-` drops one, `~` redefines one, and `!` is a rewrite.
    fn effects(sql: &str) -> String {
        let short = |alteration| match alteration {
            Alteration::Add { name, fills } => format!("{}{name}", if fills { '*' } else { '+' }),
            Alteration::Drop(name) => format!("-{name}"),
            Alteration::Rename { from, to } => format!("{from}>{to}"),
            Alteration::Redefine(name, _) => format!("~{}", name.unwrap_or_default()),
            Alteration::Partition(effect) => format!("{effect:?}"),
            Alteration::Rewrite => "!".to_owned(),
            other => format!("{other:?}"),
        };
        alterations(Tokens::new(sql, Dialect::default()), true).into_iter().map(short).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn clauses_are_told_apart() {
        for (clauses, expected) in [
            ("ADD a int, ADD COLUMN `b,``` decimal(5, 2) DEFAULT NULL COMMENT 'not, null' AFTER a", "+a +b,`"),
            ("ADD a int NOT NULL, ADD IF NOT EXISTS b text DEFAULT ('x'), ADD c int AS (a + 1)", "*a *b *c"),
            (
                "ADD (a int, b enum('x', 'y') DEFAULT 'x', KEY (a)), ADD period int CHECK (a IS NOT NULL)",
                "+a *b +period",
            ),
            ("ALTER COLUMN A SET DEFAULT 5, ADD a int, ADD b int, ALTER b SET DEFAULT (1)", "*a *b"),
            ("ADD a int, ALTER a SET DEFAULT NULL, ADD b int, ALTER b DROP DEFAULT, ALTER c SET DEFAULT 1", "+a +b"),
            ("ADD a int DEFAULT NULL DEFAULT 3", "*a"),
            ("DROP a, DROP COLUMN IF EXISTS `key`, DROP KEY k, DROP PRIMARY KEY, DROP system", "-a -key -system"),
            ("RENAME COLUMN a TO b, CHANGE b a int, RENAME INDEX i TO j, RENAME TO u", "a>b b>a ~b"),
            ("ADD UNIQUE (a, b), ALTER a SET DEFAULT 1, ALGORITHM=INPLACE, ENGINE=InnoDB, COMMENT 'DROP a'", ""),
            (
                "MODIFY a bigint, CONVERT TO CHARACTER SET latin1, DROP FOREIGN KEY f, ADD CONSTRAINT PRIMARY KEY (a)",
                "~a ~ DropConstraint !",
            ),
            ("WAIT 5 /* DROP b, */ DROP a", "-a"),
            ("MODIFY COLUMN a int AS (b + 1) STORED, ADD b int REFERENCES u (id)", "AddForeignKey ! +b"),
            ("REORGANIZE PARTITION a INTO (PARTITION a VALUES IN (1, 2))", "ShrunkPartition"),
            ("REORGANIZE PARTITION a, b INTO (PARTITION a VALUES LESS THAN MAXVALUE)", ""),
            ("ALGORITHM=INPLACE, DROP PARTITION a, b", "DetachedPartition"),
            ("CONVERT PARTITION a TO TABLE u", "DetachedPartition"),
            ("CONVERT TABLE u TO PARTITION a VALUES IN (1)", "AttachedPartition"),
            ("EXCHANGE PARTITION a WITH TABLE u", "DetachedPartition AttachedPartition"),
            ("TRUNCATE PARTITION a, b", "ShrunkPartition"),
            ("REBUILD PARTITION a, b", ""),
            ("REPAIR PARTITION a", "!"),
        ] {
            assert_eq!(effects(&format!("ALTER TABLE d.`t` {clauses}")), expected, "{clauses}");
        }
        assert_eq!(effects("CREATE INDEX i ON t (a)"), "");
    }

    #[test]
    fn a_statement_can_leave_the_strict_mode() {
        for (start, expected) in
            [("ALTER", true), ("ALTER IGNORE", false), ("SET STATEMENT sql_mode = '' FOR ALTER", false)]
        {
            let sql = format!("{start} TABLE t MODIFY a set('x')");
            let found = alterations(Tokens::new(&sql, Dialect::default()), true);

            assert!(matches!(&found[..], [Alteration::Redefine(_, new)] if new.is_strict == expected), "{sql}");
        }
    }
}
