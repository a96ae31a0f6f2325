//! The labels of enum types. A type gets new labels without a new announcement of its tables, so a row may have a label
//! that the table's schema lacks.

use crate::{
    datatype::{Kind, TypeRegistry},
    pgoutput::{Cell, Relation, Tuple},
};
use std::collections::HashSet;

/// The columns of enum types and of enum arrays, by their indexes in a received row, with their known labels.
#[derive(Clone, Debug, Default)]
pub(crate) struct Labels(Vec<(usize, HashSet<Vec<u8>>)>);

impl Labels {
    /// Takes the labels from `types`.
    pub(crate) fn of(relation: &Relation, types: &TypeRegistry) -> Self {
        let known = |(place, oid, modifier): (usize, u32, i32)| {
            let (info, ..) = types.root(oid, modifier)?;
            let info = match info.kind {
                Kind::Array(element, _) => types.get(element)?,
                _ => info,
            };
            let Kind::Enum(labels) = &info.kind else { return None };
            Some((place, labels.iter().map(|label| label.as_bytes().to_vec()).collect()))
        };
        let columns = relation.columns.iter().enumerate();
        Self(columns.map(|(place, column)| (place, column.type_oid, column.modifier)).filter_map(known).collect())
    }

    /// Whether there are such columns.
    pub(crate) fn any(&self) -> bool {
        !self.0.is_empty()
    }

    /// Whether all labels of a row are known.
    pub(crate) fn have(&self, row: Tuple<'_>) -> bool {
        self.0.is_empty() || self.each(row, |known, label| known.contains(label))
    }

    /// Adds a row's labels to the known ones, regardless of the catalog, because a label may have been renamed since.
    pub(crate) fn learn(&mut self, row: Tuple<'_>) {
        let mut learnt = Vec::new();
        for place in 0..self.0.len() {
            let column = Self(self.0.get(place..=place).unwrap_or_default().to_vec());
            column.each(row, |_, label| {
                learnt.push((place, label.to_vec()));
                true
            });
        }
        for (place, label) in learnt {
            if let Some((_, known)) = self.0.get_mut(place) {
                known.insert(label);
            }
        }
    }

    /// Calls `fine` for each label of a row, until it returns false.
    fn each(&self, mut row: Tuple<'_>, mut fine: impl FnMut(&HashSet<Vec<u8>>, &[u8]) -> bool) -> bool {
        let (mut place, mut columns) = (0, self.0.iter().peekable());
        while let (Some((next, known)), Ok(Some(cell))) = (columns.peek(), row.next()) {
            if *next == place {
                columns.next();
                let Cell::Text(text) = cell else {
                    place += 1;
                    continue;
                };
                let elements = text.strip_prefix(b"{").and_then(|text| text.strip_suffix(b"}"));
                let all = match elements {
                    // A quoted element that contains commas is split here. That is harmless, because `learn` splits it
                    // in the same way.
                    Some(elements) => elements.split(|byte| *byte == b',').all(|element| {
                        let bare = element.strip_prefix(b"\"").and_then(|element| element.strip_suffix(b"\""));
                        element.is_empty() || element == b"NULL" || fine(known, bare.unwrap_or(element))
                    }),
                    None => fine(known, text),
                };
                if !all {
                    return false;
                }
            }
            place += 1;
        }
        true
    }
}
