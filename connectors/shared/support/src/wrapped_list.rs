//! Chooses the list of records in a JSON object that wraps it, as `{"count": 2, "results": [...]}` does. Pure.
//!
//! The HTTP source and the importer each scan their documents, and share this decision.

/// The most levels of objects around a list. GraphQL has three or four.
pub const MAX_DEPTH: usize = 5;

/// The usual names of the list of records, in lower case.
const RECORD_NAMES: [&str; 12] =
    ["content", "data", "docs", "elements", "entries", "hits", "items", "nodes", "records", "results", "rows", "value"];
/// The members that describe a response, in lower case. No list in them holds its records.
const METADATA_NAMES: [&str; 10] =
    ["_links", "error", "errors", "facets", "included", "links", "meta", "metadata", "pagination", "warnings"];

/// A list that is reached through objects alone, and that is empty or begins with an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct List {
    /// The names of the members that lead to it.
    pub path: Vec<String>,
    /// Whether it has no items.
    pub is_empty: bool,
}

impl List {
    /// Its JSON pointer.
    pub fn pointer(&self) -> String {
        self.path.iter().flat_map(|name| ["/".to_owned(), name.replace('~', "~0").replace('/', "~1")]).collect()
    }

    /// Whether its name is one that lists of records usually have.
    pub fn has_usual_name(&self) -> bool {
        self.path.last().is_some_and(|name| is_among(name, &RECORD_NAMES))
    }

    fn is_metadata(&self) -> bool {
        self.path.iter().any(|name| is_among(name, &METADATA_NAMES))
    }
}

fn is_among(name: &str, names: &[&str]) -> bool {
    names.iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// Where an object has its records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Choice {
    /// It wraps no list, so it is itself a record.
    Record,
    /// In this list.
    List(List),
    /// In one of these lists. The user has to choose.
    Ambiguous(Vec<List>),
}

/// Chooses among the `lists` of an object. `has_id` says whether the object has an id of its own. Its lists are then
/// its fields, such as the labels of an issue, unless one has a usual name for records.
pub fn choose(mut lists: Vec<List>, has_id: bool) -> Choice {
    lists.retain(|list| !list.is_metadata());

    let has_usual_name = lists.iter().any(List::has_usual_name);
    if has_usual_name {
        lists.retain(List::has_usual_name);
    }

    // An empty list is a candidate too, because the next document may have its records there.
    match lists.len() {
        0 => Choice::Record,
        _ if has_id && !has_usual_name => Choice::Record,
        // An order with its items looks the same as a page with the id of its request.
        1 if !has_id => Choice::List(lists.swap_remove(0)),
        _ => Choice::Ambiguous(lists),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_chosen_only_if_no_other_is_as_likely() {
        for (paths, has_id, expected) in [
            (&["results"][..], false, "/results"),
            (&["data.repository.issues.nodes", "errors"], false, "/data/repository/issues/nodes"),
            (&["tickets", "meta.filters"], false, "/tickets"),
            (&["users", "Items"], false, "/Items"),
            (&["a/b"], false, "/a~1b"),
            (&["tickets", "users"], false, "ambiguous"),
            (&["items"], true, "ambiguous"),
            (&["labels"], true, "record"),
            (&["links"], false, "record"),
        ] {
            let list = |path: &&str| List { path: path.split('.').map(str::to_owned).collect(), is_empty: false };
            let found = match choose(paths.iter().map(list).collect(), has_id) {
                Choice::Record => "record".to_owned(),
                Choice::List(list) => list.pointer(),
                Choice::Ambiguous(_) => "ambiguous".to_owned(),
            };
            assert_eq!(found, expected, "{paths:?}");
        }
    }
}
