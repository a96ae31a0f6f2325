//! A generated query, and the statements that create it as a view.

use crate::sql::{literal, quoted};
use std::fmt;

/// Set while a script creates a view that must fail only when it is read.
pub(crate) const CREATES_VIEW: &str = "levada_creates_view";

/// A query, with the statements that must run before it. It is displayed as all of them.
#[derive(Clone, Debug)]
pub struct Query {
    pub(crate) variables: Vec<String>,
    pub(crate) select: String,
    /// Whether it may fail on files that are written after its variables were set.
    pub has_fixed_files: bool,
}

impl Query {
    /// The statements that create a view which fails with `message` whenever a query names it. It fails when it is bound,
    /// because DuckDB may skip an error in a row, and would reject a column before it got that far.
    pub fn failing_view(name: &str, message: &str) -> String {
        let select = unless_created(&format!("error({})", literal(message)));
        Self { variables: Vec::new(), select, has_fixed_files: false }.unchecked_view(name)
    }

    /// Makes its [`Self::unchecked_view`] open nothing before it is read, so that its failure does not end the script.
    pub fn deferred(self) -> Self {
        Self { select: unless_created(&literal(&self.select)), ..self }
    }

    /// The query for the rows of several views, each with its label in the first `column`. They may have different columns.
    pub fn union(column: &str, views: &[(&str, &str)]) -> Self {
        /// DuckDB limits the depth of a query, and each member of a union adds a level.
        const MAX_MEMBERS: usize = 50;
        const UNION: &str = "\nUNION ALL BY NAME ";

        let member = |(label, view): &(&str, &str)| {
            format!("SELECT {} AS {}, * FROM {}", literal(label), quoted(column), quoted(view))
        };
        let mut members: Vec<_> = views.iter().map(member).collect();
        while members.len() > MAX_MEMBERS {
            members = members.chunks(MAX_MEMBERS).map(|chunk| format!("FROM ({})", chunk.join(UNION))).collect();
        }
        Self { variables: Vec::new(), select: members.join(UNION), has_fixed_files: false }
    }

    /// Adds `statements` to those that must run before it.
    pub(crate) fn preceded_by(mut self, statements: impl IntoIterator<Item = String>) -> Self {
        self.variables.extend(statements);
        self
    }

    /// The statements that create it as a view.
    pub fn view(&self, name: &str) -> String {
        format!("{}CREATE OR REPLACE VIEW {} AS\n{};", self.variables.concat(), quoted(name), self.select)
    }

    /// Like [`Self::view`], for a query that may fail when it is bound. DuckDB ends a script at its first error.
    pub fn unchecked_view(&self, name: &str) -> String {
        format!("SET VARIABLE {CREATES_VIEW} = true;\n{}\nRESET VARIABLE {CREATES_VIEW};", self.view(name))
    }
}

/// A query that runs the one in the expression `text`, except while its view is created.
fn unless_created(text: &str) -> String {
    format!("FROM query(if(getvariable('{CREATES_VIEW}'), 'SELECT NULL AS unavailable', {text}))")
}

impl fmt::Display for Query {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}{};", self.variables.concat(), self.select)
    }
}
