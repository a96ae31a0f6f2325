//! Bodies that describe the worker: its routes, plugins and users.

use crate::admin::{Acl, ScramUser};
use serde::{Deserialize, Serialize};

/// An element of `GET /v1/routes`.
#[derive(Serialize)]
pub(crate) struct RouteEntry {
    pub(crate) path: &'static str,
    pub(crate) methods: Vec<&'static str>,
}

/// `GET /v1/plugins`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PluginCatalog {
    /// The connector plugins in use.
    pub plugins: Vec<LoadedPlugin>,
    /// The transforms, predicates and converters of libraries and jars.
    pub components: Vec<LoadedPlugin>,
    /// Plugins that another of the same class replaced.
    pub superseded: Vec<SupersededPlugin>,
    /// Files in `plugin.path` that provided no plugin.
    #[serde(rename = "refused")]
    pub rejected: Vec<RejectedLibrary>,
    /// The entries of the node's `plugin.path`, as absolute paths.
    pub path: Vec<String>,
}

/// A plugin class.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LoadedPlugin {
    /// The value for `connector.class`.
    pub class: String,
    /// Other names of the class.
    pub aliases: Vec<String>,
    /// `source`, `sink`, `transformation`, `predicate`, `converter` or `header_converter`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The plugin's version.
    pub version: String,
    /// Where it runs by default: `static`, `dylib`, `process` or `java`.
    pub placement: String,
    /// The path of its library or jar; `None` if the plugin is compiled in.
    pub location: Option<String>,
}

/// A plugin that another of the same class replaced.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SupersededPlugin {
    /// The class of both.
    pub class: String,
    /// The version that is not used.
    pub version: String,
    /// Its library; `None` if it is compiled in.
    pub location: Option<String>,
    /// The library that is used instead; `None` if that plugin is compiled in.
    pub by: Option<String>,
    /// Whether it is a program. Unlike a jar, it cannot be selected by its version.
    #[serde(default, rename = "program", skip_serializing_if = "std::ops::Not::not")]
    pub is_program: bool,
}

/// A file that provided no plugin.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RejectedLibrary {
    /// The file's path.
    pub path: String,
    /// Why it was rejected.
    pub reason: String,
}

/// `POST /v1/plugins/reload`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PluginReload {
    /// The URL of the worker that has reloaded. Other workers are not affected.
    pub worker: String,
    /// The libraries and Java plugins that have changed.
    pub changes: Vec<PluginChange>,
    /// The connectors that restart on this worker.
    pub restarted: Vec<String>,
}

/// What a reload found out about one library or Java plugin.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PluginChange {
    /// The file or directory.
    pub path: String,
    /// `added`, `replaced`, `removed`, `failed` or `restart_required`.
    pub change: String,
    /// The classes that it has, or had.
    pub classes: Vec<String>,
    /// Why the change has no effect.
    pub reason: Option<String>,
}

/// `GET /v1/role`.
#[derive(Serialize)]
pub(crate) struct CallerRole {
    pub(crate) role: &'static str,
    /// `None` without authentication.
    pub(crate) user: Option<String>,
}

/// `GET /v1/users`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct UserList {
    /// Users of the Kafka listeners.
    pub kafka_users: Vec<ScramUser>,
    /// `None` if the broker has no authorizer.
    pub acls: Option<Vec<Acl>>,
    /// `None` if the REST API requires no authentication.
    pub rest_users: Option<Vec<RestUser>>,
}

/// A user of the REST API.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RestUser {
    /// The user's name.
    pub name: String,
    /// `read`, `operate` or `admin`.
    pub role: String,
}
