//! The operations of a REST catalog.

use super::{
    outcome::requires_location,
    routes::{Routes, with_query},
    session::{Access, Session, storage_error},
    settings::RestSettings,
};
use crate::{
    TableMetadata, TableRequirement, TableUpdate,
    catalog::{
        client::{Effect, Request},
        identifier::{MAX_LEVELS, TableIdent, check_namespace},
        interface::{Catalog, Listing, LoadedTable, NewTable},
    },
    catalog_error::CatalogError,
    storage::{Buckets, Grants, LocalAccess, Observer, Properties, Router},
};
use levada_http::{Method, Url};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value as Json, json};
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

/// Limits a listing, whatever the server's page tokens say.
const MAX_PAGES: usize = 10_000;

/// The response to a load, a creation or a commit.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct TableResponse {
    metadata: TableMetadata,
    metadata_location: Option<String>,
    #[serde(default)]
    config: Json,
    #[serde(default)]
    storage_credentials: Json,
}

/// A table's storage. It is reused across loads of the table, so that the connections to the store stay open.
#[derive(Clone, Debug)]
struct TableStorage {
    router: Arc<Router>,
    grants: Arc<Grants>,
}

/// A catalog behind the REST protocol.
#[derive(Debug)]
pub(in crate::catalog) struct RestCatalog {
    session: Arc<Session>,
    local: LocalAccess,
    buckets: Arc<Buckets>,
    storages: Mutex<HashMap<TableIdent, TableStorage>>,
}

fn post<'a>(operation: &'a str, url: Url, body: &Json) -> Request<'a> {
    Request { method: Method::POST, body: body.to_string().into(), ..Request::get(operation, url) }
}

fn identifier(table: &TableIdent) -> Json {
    json!({"namespace": table.namespace, "name": table.name})
}

impl RestCatalog {
    pub(in crate::catalog) fn new(
        settings: &RestSettings,
        properties: Properties,
        local: LocalAccess,
        buckets: Arc<Buckets>,
        observer: Arc<dyn Observer + Send + Sync>,
    ) -> Result<Self, CatalogError> {
        let session = Arc::new(Session::new(settings, properties, observer)?);
        Ok(Self { session, local, buckets, storages: Mutex::default() })
    }

    fn routes(&self) -> Result<&Routes, CatalogError> {
        Ok(&self.session.negotiated()?.routes)
    }

    fn table_url(&self, table: &TableIdent) -> Result<Url, CatalogError> {
        table.check()?;
        Ok(self.routes()?.table(table))
    }

    fn storage(&self, table: &TableIdent, url: &Url) -> TableStorage {
        let create = || {
            let (session, url, operation) = (Arc::clone(&self.session), url.clone(), format!("loading {table}"));
            // Renew credentials by loading the table. Every catalog returns them there, but only some have a
            // credentials endpoint.
            let grants = Arc::new(Grants::new(move || {
                session.grant(&session.fetch(&Request::get(&operation, url.clone())).map_err(storage_error)?)
            }));
            let router = Arc::new(Router::new(self.local, Arc::clone(&self.buckets), Arc::clone(&grants)));
            TableStorage { router, grants }
        };
        self.storages.lock().entry(table.clone()).or_insert_with(create).clone()
    }

    /// Converts the response to a load or a creation, and stores its storage credentials. Do not use it for the
    /// response to a commit, which has none.
    fn loaded(&self, table: &TableIdent, url: &Url, response: TableResponse) -> Result<LoadedTable, CatalogError> {
        let TableResponse { metadata, metadata_location, config, storage_credentials } = response;
        let storage = self.storage(table, url);
        storage.grants.set(self.session.grant(&Access { config, storage_credentials })?);
        Ok(LoadedTable { metadata: Arc::new(metadata), metadata_location, storage: storage.router })
    }

    /// Checks whether a commit was applied although the catalog reported a conflict. If a proxy resends a commit after
    /// a lost response, the commit conflicts with itself. The caller would then delete the files of a live snapshot.
    fn verify_conflict(
        &self,
        table: &TableIdent,
        body: &Json,
        conflict: CatalogError,
    ) -> Result<LoadedTable, CatalogError> {
        let mut updates = body["updates"].as_array().into_iter().flatten();
        let Some(added) = updates.find_map(|update| Some(&update["snapshot"]).filter(|added| added.is_object())) else {
            return Err(conflict);
        };
        let loaded =
            self.load_table(table).map_err(|error| Effect::Commit.undecided(format!("{conflict}, and {error}")))?;
        let found = added["snapshot-id"].as_i64().and_then(|id| loaded.metadata.snapshot(id));
        // Also compare the manifest list, because an earlier attempt may have used the same snapshot id.
        let is_applied = found.is_some_and(|found| added["manifest-list"] == json!(found)["manifest-list"]);
        if is_applied { Ok(loaded) } else { Err(conflict) }
    }

    /// The table's directory below the `location` property of its namespace.
    fn location_in_namespace(&self, table: &TableIdent, rejection: &str) -> Result<String, CatalogError> {
        let name = table.namespace.join(".");
        let url = self.routes()?.namespace(&table.namespace);
        let namespace: Json = self.session.fetch(&Request::get(&format!("loading the namespace {name}"), url))?;
        let base = namespace["properties"]["location"].as_str().filter(|base| !base.is_empty()).ok_or_else(|| {
            CatalogError::Rejected(format!("{rejection}; give the namespace {name} a location, or create the table"))
        })?;
        Ok(format!("{}/{}", base.trim_end_matches('/'), table.name))
    }

    /// The items in `field` of all pages.
    fn list(&self, operation: &str, url: &Url, field: &str) -> Result<Vec<Json>, CatalogError> {
        let (mut items, mut token) = (Vec::new(), None::<String>);
        for _ in 0..MAX_PAGES {
            let url = with_query(url.clone(), "pageToken", token.as_deref());
            let page: Json = self.session.fetch(&Request::get(operation, url))?;
            items.extend(page[field].as_array().into_iter().flatten().cloned());
            match page["next-page-token"].as_str().filter(|next| !next.is_empty()) {
                None => return Ok(items),
                Some(next) if Some(next) == token.as_deref() => break,
                Some(next) => token = Some(next.to_owned()),
            }
        }
        Err(CatalogError::Rejected(format!("{operation} failed: the catalog's pages do not end")))
    }
}

impl Catalog for RestCatalog {
    fn check(&self) -> Result<(), CatalogError> {
        self.session.negotiate().map(drop)
    }

    fn load_table(&self, table: &TableIdent) -> Result<LoadedTable, CatalogError> {
        let url = self.table_url(table)?;
        let response = self.session.fetch(&Request::get(&format!("loading {table}"), url.clone()));
        if matches!(response, Err(CatalogError::NotFound(_))) {
            self.storages.lock().remove(table);
        }
        self.loaded(table, &url, response?)
    }

    fn create_namespace(&self, namespace: &[String]) -> Result<(), CatalogError> {
        check_namespace(namespace)?;
        let routes = self.routes()?;
        let operation = format!("creating the namespace {}", namespace.join("."));
        // A principal may have permission to create tables in a namespace, but not to create the namespace.
        if self.session.execute(&Request::get(&operation, routes.namespace(namespace))).is_ok() {
            return Ok(());
        }
        for depth in 1..=namespace.len() {
            let body = json!({"namespace": &namespace[..depth], "properties": {}});
            match self.session.execute(&post(&operation, routes.namespaces(&[]), &body)) {
                Ok(()) | Err(CatalogError::Conflict(_)) => {}
                Err(CatalogError::Rejected(_)) if depth < namespace.len() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn create_table(&self, table: &TableIdent, new: &NewTable) -> Result<LoadedTable, CatalogError> {
        let (url, mut properties) = (self.table_url(table)?, new.properties.clone());
        properties.entry("format-version".to_owned()).or_insert_with(|| "2".to_owned());
        let mut body = json!({
            "name": table.name,
            "schema": new.schema,
            "partition-spec": new.spec,
            "stage-create": false,
            "properties": properties,
        });
        let (tables, operation) = (self.routes()?.tables(&table.namespace), format!("creating {table}"));
        let response = match self.session.fetch(&post(&operation, tables.clone(), &body)) {
            // Glue does not choose a location.
            Err(CatalogError::Rejected(reason)) if requires_location(&reason) => {
                body["location"] = self.location_in_namespace(table, &reason)?.into();
                self.session.fetch(&post(&operation, tables, &body))
            }
            other => other,
        };
        self.loaded(table, &url, response?)
    }

    fn commit(
        &self,
        table: &TableIdent,
        requirements: &[TableRequirement],
        updates: &[TableUpdate],
    ) -> Result<LoadedTable, CatalogError> {
        let (url, operation) = (self.table_url(table)?, format!("committing to {table}"));
        let body = json!({"identifier": identifier(table), "requirements": requirements, "updates": updates});
        match self.session.fetch(&Request { effect: Effect::Commit, ..post(&operation, url.clone(), &body) }) {
            Ok(TableResponse { metadata, metadata_location, .. }) => Ok(LoadedTable {
                metadata: Arc::new(metadata),
                metadata_location,
                storage: self.storage(table, &url).router,
            }),
            Err(conflict @ CatalogError::Conflict(_)) => self.verify_conflict(table, &body, conflict),
            Err(error) => Err(error),
        }
    }

    fn release_table(&self, table: &TableIdent) {
        self.storages.lock().remove(table);
    }

    fn rename_table(&self, from: &TableIdent, to: &TableIdent) -> Result<(), CatalogError> {
        from.check().and(to.check())?;
        let body = json!({"source": identifier(from), "destination": identifier(to)});
        let operation = format!("renaming {from} to {to}");
        self.storages.lock().remove(from);
        self.session.execute(&Request { effect: Effect::Commit, ..post(&operation, self.routes()?.rename(), &body) })
    }

    fn drop_table(&self, table: &TableIdent) -> Result<(), CatalogError> {
        let (url, operation) = (self.table_url(table)?, format!("dropping {table}"));
        self.storages.lock().remove(table);
        self.session.execute(&Request { method: Method::DELETE, ..Request::get(&operation, url) })
    }

    fn list_name(&self, namespace: &[String]) -> Result<Listing, CatalogError> {
        let routes = self.routes()?;
        let children = match self.list("listing namespaces", &routes.namespaces(namespace), "namespaces") {
            // Some catalogs without nested namespaces reject the `parent` parameter.
            Err(CatalogError::NotFound(_) | CatalogError::Rejected(_)) if !namespace.is_empty() => Vec::new(),
            other => other?,
        };

        // Other catalogs ignore the `parent` parameter, so keep only the namespaces below this one.
        let is_below = |child: &Vec<String>| {
            child.starts_with(namespace) && (namespace.len() + 1..=MAX_LEVELS).contains(&child.len())
        };
        let children = children.into_iter().filter_map(|child| serde_json::from_value(child).ok()).filter(is_below);
        let children = Vec::from_iter(children.collect::<BTreeSet<_>>());
        if namespace.is_empty() {
            return Ok(Listing { tables: Vec::new(), children });
        }

        let operation = format!("listing the tables of {}", namespace.join("."));
        let listed = match self.list(&operation, &routes.tables(namespace), "identifiers") {
            Err(CatalogError::NotFound(_)) => Vec::new(),
            other => other?,
        };
        let names = listed.iter().filter_map(|identifier| identifier["name"].as_str());
        let tables = names.map(|name| TableIdent { namespace: namespace.to_vec(), name: name.to_owned() }).collect();
        Ok(Listing { tables, children })
    }
}
