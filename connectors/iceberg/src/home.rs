//! What a change log's table stores once it may have another name than its *home*, which is the name that its topic gives
//! it. It is a stored format. Pure.
//!
//! The home never changes. So it identifies the table in the consumer group's offsets, in the sink's keys and in a search.

use levada_iceberg::{TableMetadata, catalog::TableIdent};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

pub(crate) const PROPERTY: &str = "levada.home";

/// A namespace and a name.
type Name = (Vec<String>, String);

/// The content of the property.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Home {
    name: Name,
    /// The name before the last rename, which an interrupted rename leaves in the catalog.
    former_name: Option<Name>,
    /// That of the table, unless it was just being created. An engine may copy the property to another table.
    uuid: Option<String>,
}

impl Home {
    /// For a table that is created under another name.
    pub(crate) fn of_new(home: &TableIdent) -> Self {
        Self { name: stored(home), former_name: None, uuid: None }
    }

    /// For a table that is about to leave the name `present`.
    pub(crate) fn leaving(home: &TableIdent, present: &TableIdent, uuid: &str) -> Self {
        Self { name: stored(home), former_name: Some(stored(present)), uuid: Some(uuid.to_owned()) }
    }

    /// `None` for a table that has always been at its home.
    pub(crate) fn read(metadata: &TableMetadata) -> Option<Self> {
        let home: Self = serde_json::from_str(metadata.properties.get(PROPERTY)?).ok()?;
        home.uuid.as_ref().is_none_or(|uuid| *uuid == metadata.table_uuid).then_some(home)
    }

    pub(crate) fn name(&self) -> TableIdent {
        ident(&self.name)
    }

    pub(crate) fn former_name(&self) -> Option<TableIdent> {
        self.former_name.as_ref().map(ident)
    }

    /// The value of the property.
    pub(crate) fn value(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }
}

/// The home of the table that has the name `present`.
pub(crate) fn home_of(metadata: &TableMetadata, present: &TableIdent) -> TableIdent {
    Home::read(metadata).map_or_else(|| present.clone(), |home| home.name())
}

/// The name for a table that can have neither its `home` nor that of its source table.
pub(crate) fn spare_name(home: &TableIdent) -> TableIdent {
    let name = format!("{}_levada_{:08x}", home.name, xxh3_64(home.to_string().as_bytes()) as u32);
    TableIdent { namespace: home.namespace.clone(), name }
}

fn stored(table: &TableIdent) -> Name {
    (table.namespace.clone(), table.name.clone())
}

fn ident((namespace, name): &Name) -> TableIdent {
    TableIdent { namespace: namespace.clone(), name: name.clone() }
}
