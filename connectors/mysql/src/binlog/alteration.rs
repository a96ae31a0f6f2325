//! What the clauses of an `ALTER TABLE` do to columns and their values.
//!
//! The server has accepted the statement, so only the first words of each clause are examined. A clause that is not known to
//! be harmless counts as a rewrite.

use super::tokens::{Token, Tokens};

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
    /// Stored values may be different afterwards.
    Rewrite,
}

/// The effects of a statement. Any other statement than `ALTER TABLE` has none.
pub(crate) fn alterations(mut tokens: Tokens<'_>) -> Vec<Alteration> {
    let mut found = Vec::new();
    let mut defaulted = Vec::new();
    skip_table(&mut tokens);
    while tokens.peek().is_some() {
        defaulted.extend(defaulted_column(tokens));
        if clause(&mut tokens, &mut found).is_none() {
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

fn clause(tokens: &mut Tokens<'_>, found: &mut Vec<Alteration>) -> Option<()> {
    let verb = tokens.advance()?;
    if verb.is(&["ADD"]) {
        return addition(tokens, found);
    }
    let is_column = tokens.accept(&["COLUMN"]);
    if verb.is(&["DROP"]) && (is_column || !begins_object(*tokens)) {
        found.push(Alteration::Drop(column(tokens)?));
    } else if verb.is(&["DROP"]) {
        // A foreign key may have had effects before any scan saw it.
        return tokens.accept(&["INDEX", "KEY", "CHECK", "PRIMARY", "PARTITION"]).then_some(());
    } else if verb.is(&["RENAME"]) && is_column {
        let from = column(tokens)?;
        tokens.accept(&["TO"]);
        found.push(Alteration::Rename { from, to: column(tokens)? });
    } else if verb.is(&["CHANGE"]) {
        found.extend([Alteration::Rename { from: column(tokens)?, to: column(tokens)? }, Alteration::Rewrite]);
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

    /// `+` adds a column, `*` adds and fills one, `-` drops one, and `!` is a rewrite.
    fn effects(sql: &str) -> String {
        let short = |alteration| match alteration {
            Alteration::Add { name, fills } => format!("{}{name}", if fills { '*' } else { '+' }),
            Alteration::Drop(name) => format!("-{name}"),
            Alteration::Rename { from, to } => format!("{from}>{to}"),
            Alteration::Rewrite => "!".to_owned(),
        };
        alterations(Tokens::new(sql, Dialect::default())).into_iter().map(short).collect::<Vec<_>>().join(" ")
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
            ("RENAME COLUMN a TO b, CHANGE b a int, RENAME INDEX i TO j, RENAME TO u", "a>b b>a !"),
            ("ADD UNIQUE (a, b), ALTER a SET DEFAULT 1, ALGORITHM=INPLACE, ENGINE=InnoDB, COMMENT 'DROP a'", ""),
            (
                "MODIFY a bigint, CONVERT TO CHARACTER SET latin1, DROP FOREIGN KEY f, ADD CONSTRAINT PRIMARY KEY (a)",
                "! ! ! !",
            ),
            ("WAIT 5 /* DROP b, */ DROP a", "-a"),
            ("REORGANIZE PARTITION a INTO (PARTITION a VALUES IN (1, 2))", "!"),
        ] {
            assert_eq!(effects(&format!("ALTER TABLE d.`t` {clauses}")), expected, "{clauses}");
        }
        assert_eq!(effects("CREATE INDEX i ON t (a)"), "");
    }
}
