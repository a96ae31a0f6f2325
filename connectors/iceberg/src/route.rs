//! Finds the tables of a record.

use crate::{
    config::{Routing, TemplatePart},
    error::Rejection,
    event::{Action, Event},
};
use levada_connector_api::block::ValueRef;
use levada_iceberg::catalog::TableIdent;
use std::{borrow::Cow, sync::Arc};

/// Keeps its buffers between records.
#[derive(Default)]
pub(crate) struct Router {
    name: String,
    /// The name from which `tables` was derived.
    last_name: String,
    tables: Vec<Arc<str>>,
}

impl Router {
    /// The names of at least one table.
    pub(crate) fn route<'a>(
        &'a mut self,
        routing: &'a Routing,
        event: &Event<'_>,
    ) -> Result<&'a [Arc<str>], Rejection> {
        self.name.clear();
        match routing {
            Routing::All(tables) => return Ok(tables),
            Routing::Matching { field, tables } => {
                let value = text(event, field)?;
                self.tables.clear();
                for (table, pattern) in tables {
                    if pattern.matches(&value).map_err(Rejection::new)? {
                        self.tables.push(Arc::clone(table));
                    }
                }
                if self.tables.is_empty() {
                    return Err(Rejection::new(format!(
                        "field `{field}` matches no iceberg.table.NAME.route-regex; extend a pattern, or drop such \
                         records with the Filter transform"
                    )));
                }
                return Ok(&self.tables);
            }
            Routing::Field(field) => self.name.extend(text(event, field)?.chars().flat_map(char::to_lowercase)),
            Routing::Template(parts, _) => {
                for part in parts {
                    match part {
                        TemplatePart::Text(text) => self.name.push_str(text),
                        TemplatePart::Topic => self.name.push_str(event.record.topic()),
                        TemplatePart::Field(field) => self.name.push_str(&text(event, field)?),
                    }
                }
            }
        }
        if self.tables.is_empty() || self.name != self.last_name {
            self.tables = vec![fitted(routing, &self.name).into()];
            self.last_name.clone_from(&self.name);
        }
        Ok(&self.tables)
    }
}

/// The table of all records of a topic. `None` if it depends on their fields.
pub(crate) fn table_of_topic(routing: &Routing, topic: &str) -> Option<String> {
    let Routing::Template(parts, _) = routing else { return None };

    let mut name = String::new();
    for part in parts {
        match part {
            TemplatePart::Text(text) => name.push_str(text),
            TemplatePart::Topic => name.push_str(topic),
            TemplatePart::Field(_) => return None,
        }
    }
    Some(fitted(routing, &name))
}

/// The name in the catalog for one that a route gives. One that is still invalid is reported when its table is opened.
fn fitted(routing: &Routing, name: &str) -> String {
    let Routing::Template(parts, rules) = routing else { return name.to_owned() };

    // Every topic gets a table, but a record with a bad value must not create one.
    let has_fields = parts.iter().any(|part| matches!(part, TemplatePart::Field(_)));
    if has_fields && TableIdent::parse(name).is_err() {
        return name.to_owned();
    }
    rules.fit(TableIdent::split(name)).to_string()
}

fn text<'a>(event: &Event<'a>, field: &str) -> Result<Cow<'a, str>, Rejection> {
    let Some(found) = event.field(field) else {
        return Err(Rejection::new(if event.action == Action::Tombstone {
            format!(
                "a null value has no field `{field}` to route it by; route by topic with iceberg.tables.name-template, \
                 or drop such records with the Filter transform and the RecordIsTombstone predicate"
            )
        } else {
            format!("the record has no route: field `{field}` is missing or null; check iceberg.tables.route-field")
        }));
    };
    Ok(match found.value {
        ValueRef::String(text) => Cow::Borrowed(text),
        other => Cow::Owned(other.to_value().to_text(found.schema)),
    })
}
