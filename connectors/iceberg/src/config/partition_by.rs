//! Parses `partition-by`.

use levada_iceberg::Transform;

/// One term of a partition spec.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PartitionBy {
    /// The column's name, or a dotted path through structs.
    pub column: String,
    pub transform: Transform,
}

/// A term that is not valid.
#[derive(Debug, thiserror::Error)]
#[error(
    "`{0}` is not a partition term; use c, year(c), month(c), day(c), hour(c), bucket(c,N) or truncate(c,W), with N and \
     W above 0"
)]
pub(super) struct InvalidTerm(String);

impl PartitionBy {
    /// Parses a list, whose commas may also stand within parentheses.
    pub(super) fn parse_list(text: &str) -> Result<Vec<Self>, InvalidTerm> {
        if text.trim().is_empty() {
            return Ok(Vec::new());
        }
        let mut is_nested = false;
        let terms = text.split(move |character| {
            is_nested = character == '(' || (is_nested && character != ')');
            character == ',' && !is_nested
        });
        terms.map(str::trim).map(|term| Self::parse(term).ok_or_else(|| InvalidTerm(term.to_owned()))).collect()
    }

    fn parse(term: &str) -> Option<Self> {
        let (name, arguments) = match term.split_once('(') {
            Some((name, rest)) => (name.trim().to_ascii_lowercase(), rest.strip_suffix(')')?),
            None => ("identity".to_owned(), term),
        };
        let (column, number) = match arguments.split_once(',') {
            Some((column, number)) => (column, Some(number.trim().parse::<i32>().ok().filter(|number| *number > 0)?)),
            None => (arguments, None),
        };
        let transform = match (name.as_str(), number) {
            ("identity", None) => Transform::Identity,
            ("year" | "years", None) => Transform::Year,
            ("month" | "months", None) => Transform::Month,
            ("day" | "days", None) => Transform::Day,
            ("hour" | "hours", None) => Transform::Hour,
            ("bucket", Some(count)) => Transform::Bucket(count as u32),
            ("truncate", Some(width)) => Transform::Truncate(width as u32),
            _ => return None,
        };
        let column = column.trim();
        (!column.is_empty() && !column.contains(['(', ')'])).then(|| Self { column: column.to_owned(), transform })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_every_transform_and_rejects_the_rest() {
        let terms = PartitionBy::parse_list("a, days(b.c),bucket(d, 16) ,truncate(e,4),Hour( f )").unwrap();
        let terms: Vec<_> = terms.iter().map(|term| (term.column.as_str(), term.transform.clone())).collect();
        use Transform::{Bucket, Day, Hour, Identity, Truncate};
        assert_eq!(terms, [("a", Identity), ("b.c", Day), ("d", Bucket(16)), ("e", Truncate(4)), ("f", Hour)]);
        for invalid in ["a,", "week(a)", "bucket(a)", "bucket(4,a)", "bucket(a,0)", "day(a,1)", "day(a", "day()", "a)"]
        {
            assert!(PartitionBy::parse_list(invalid).is_err(), "{invalid}");
        }
    }
}
