//! Gives the columns of an outline their numbers, and its description an id within which those can be compared.

use crate::fingerprint::of_text;
use levada_table_sync::{
    ColumnNumbers, Outline, Renames,
    history::{Announced, History, Numbering},
    source::number_columns,
};

/// An outline with the numbers of its time.
#[derive(Debug)]
pub(super) struct Numbered {
    pub outline: Outline,
    pub numbering: Numbering,
    /// Whether its numbers are uncertain, and so end a description of the same table.
    pub is_lost: bool,
    /// Whether it lacks a column that the topic has had and the table still has, because a snapshot was ahead of the stream.
    pub omits_columns: bool,
}

impl Numbered {
    /// Numbers an outline that follows the topic's `state`, and that is from this `server`.
    pub(super) fn of(outline: &Outline, history: Option<&History>, state: &Announced, server: Option<&str>) -> Self {
        let identity = history.and_then(|history| history.identity.as_ref());
        let table = outline.id.or(identity.map(|table| table.id)).unwrap_or(0);
        let divergences = history.map_or(0, |history| history.findings.divergences);

        let last = state.numbering.as_ref().filter(|last| last.table == table);
        let is_same_server = last.map_or(0, |last| last.divergences) == divergences;

        let previous = history.and_then(History::previous_table).filter(|_| is_same_server);
        let scanned = previous.into_iter().chain(identity).find(|scanned| scanned.id == table);
        let known = last.filter(|_| is_same_server).and_then(|last| last.columns.clone());
        let known = known.or_else(|| scanned.map(ColumnNumbers::of));

        let mut numbered = outline.clone();
        let mut columns = outline.catalog.clone();
        let mut guess = None;
        if let Some(streamed) = &outline.streamed {
            columns = number_columns(known.as_ref(), streamed, outline.catalog.as_ref());
            guess = columns.is_none().then(|| of_text(&streamed.join("\0")));
        }

        // The stream lacks generated columns, which keep the catalog's numbers.
        for column in &mut numbered.columns {
            column.number = columns.as_ref().and_then(|columns| columns.number_of(&column.name)).or(column.number);
        }

        // A target keeps its descriptions when its source starts over, possibly on a server with the same ids.
        let is_inherited = state.version == 0 && history.is_some_and(|history| history.findings.is_inherited);
        let follows_previous = is_inherited && previous.is_some_and(|previous| previous.id == table);
        let first_id =
            server.filter(|_| !follows_previous).map_or(table, |server| hashed(&format!("{server} {table}")));

        let is_continued = is_same_server && last.and_then(|last| last.guess) == guess;
        let new_id = || hashed(&format!("{first_id} {} {guess:?}", state.version));
        let id = if is_continued { last.map_or(first_id, |last| last.id) } else { new_id() };

        let is_lost = guess.is_some() && !is_continued && (last.is_some() || (is_inherited && scanned.is_some()));

        let is_omitted = |number: &i32| {
            let has = |columns: &ColumnNumbers| columns.names.contains_key(number);
            outline.catalog.as_ref().is_some_and(has) && !columns.as_ref().is_some_and(has)
        };
        let omits_columns = guess.is_none() && known.iter().flat_map(|known| known.names.keys()).any(is_omitted);

        let numbering = Numbering { table, id, columns: columns.or(known), guess, divergences };
        Self { outline: numbered, numbering, is_lost, omits_columns }
    }

    /// The names that the last scan has for its columns, by their own names, where those differ.
    pub(super) fn scanned_names(&self, history: Option<&History>) -> Renames {
        let is_certain = self.numbering.guess.is_none();
        let table = history.and_then(|history| history.identity.as_ref());
        let Some(table) = table.filter(|table| is_certain && table.id == self.numbering.table) else {
            return Renames::new();
        };

        let mut names = Renames::new();
        for column in &self.outline.columns {
            let scanned = column.number.and_then(|number| table.column(number)).filter(|it| it.name != column.name);
            names.extend(scanned.map(|scanned| (column.name.clone(), scanned.name.clone())));
        }
        names
    }
}

/// An id that no table has. Every JSON parser can represent it.
fn hashed(text: &str) -> u64 {
    (of_text(text) >> 12) | (1 << 52)
}
