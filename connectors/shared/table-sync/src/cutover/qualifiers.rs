//! Compares a view's query between a server that qualifies every column and one that does so only where it must. Pure.

/// Whether `short` is `long` without some occurrences of one qualifier. Only a query on one table can omit it.
pub(super) fn is_abbreviation(short: &str, long: &str) -> bool {
    let short = tokens(short);
    let long = tokens(long);

    let mut rest = (&short[..], &long[..]);
    let mut omitted = None;
    loop {
        rest = match rest {
            ([], []) => return true,
            ([one, ".", short @ ..], [other, ".", long @ ..]) if one == other => (short, long),
            (short, [qualifier, ".", long @ ..]) if *omitted.get_or_insert(qualifier) == qualifier => (short, long),
            ([one, short @ ..], [other, long @ ..]) if one == other => (short, long),
            _ => return false,
        };
    }
}

/// Splits SQL into words, numbers, quoted texts and single other characters.
fn tokens(mut sql: &str) -> Vec<&str> {
    let is_word = |letter: char| letter.is_alphanumeric() || letter == '_';

    let mut tokens = Vec::new();
    while let Some(first) = sql.chars().next() {
        let end = match first {
            '\'' | '"' => sql[1..].find(first).map(|at| at + 2),
            '0'..='9' => sql.find(|letter| !is_word(letter) && letter != '.'),
            _ if is_word(first) => sql.find(|letter| !is_word(letter)),
            _ => Some(first.len_utf8()),
        };

        let (token, rest) = sql.split_at(end.unwrap_or(sql.len()));
        tokens.push(token);
        sql = rest;
    }
    tokens
}

#[cfg(test)]
mod tests {
    use super::is_abbreviation;

    #[test]
    fn only_one_omitted_qualifier_is_ignored() {
        assert!(is_abbreviation("SELECT t, b FROM s.t", "SELECT t.t, t.b FROM s.t"));
        for (short, long) in [("a.id", "b.id"), ("x, y", "a.x, b.y"), ("'com'", "'a.com'"), ("5", "1.5")] {
            assert!(!is_abbreviation(short, long), "{long}");
        }
    }
}
