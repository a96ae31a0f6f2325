//! The generated columns that the stream lacks, and the cells from which their values follow.

use crate::{
    catalog::{CatalogColumn, ExpressionId, Generation, TableInfo},
    pgoutput::Relation,
};

/// A generated column that a row of the stream lacks.
#[derive(Clone, Debug)]
pub(crate) struct Generated {
    /// Its field in the row's value.
    pub field: usize,
    /// The indexes of the cells on which its value depends. If they are unknown, all are listed.
    pub places: Vec<usize>,
    /// Its expression, if the server can evaluate that on these cells.
    pub formula: Option<Formula>,
    /// Whether its value can be read from the table, by the row's key.
    pub is_readable: bool,
    generation: Option<Generation>,
}

/// An expression that the server can evaluate.
#[derive(Clone, Debug)]
pub(crate) struct Formula {
    pub id: ExpressionId,
    /// The column number of each of [`Generated::places`].
    pub inputs: Vec<i16>,
}

impl Generated {
    /// Plans a `column` for the rows of `relation`, which may be older than the catalog's `info`.
    pub(crate) fn new(
        field: usize,
        column: &CatalogColumn,
        (relation, info): (&Relation, &TableInfo),
        is_readable: bool,
    ) -> Self {
        let place = |number: &i16| {
            let input = info.columns.iter().find(|input| input.number == *number)?;
            relation.columns.iter().position(|sent| sent.name == input.name && sent.type_oid == input.type_oid)
        };
        let generation = column.generation.as_ref();
        let places = generation.and_then(|generation| generation.inputs.iter().map(place).collect::<Option<Vec<_>>>());

        let Some((generation, places)) = generation.zip(places) else {
            let places = (0..relation.columns.len()).collect();
            return Self { field, places, formula: None, is_readable, generation: generation.cloned() };
        };

        let id = ExpressionId { table: info.oid, column: column.number, version: generation.version };
        let formula = generation.is_evaluable.then(|| Formula { id, inputs: generation.inputs.clone() });
        Self { field, places, formula, is_readable, generation: Some(generation.clone()) }
    }

    /// Whether the rows of the transaction `xid` had another expression, which the catalog no longer has, or none.
    pub(crate) fn is_newer_than(&self, xid: u32) -> bool {
        self.generation.as_ref().is_some_and(|generation| generation.is_newer_than(xid))
    }
}
