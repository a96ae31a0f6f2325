//! Plugin routes: listing plugins and their keys, and validating a configuration.

use super::{
    RestState, auth, config_schema, dto,
    error::RestError,
    extract::{JsonBody, Params, Query},
    v1::{FindingList, LoadedPlugin, PluginCatalog, PluginChange, PluginReload, RejectedLibrary, SupersededPlugin},
};
use axum::{Json, extract::State};
use levada_connect::{
    plugin::{BUILT_IN_VERSIONS, Component, ComponentKind, Origin, Plugin, Registry},
    stages,
    validate::{self, RawConfig},
};
use levada_connector_api::{ConfigDef, ConnectorKind};
use levada_monitor::control::Scrutiny;
use levada_transforms::predicate;
use serde_json::{Value, json};

type Result<T, E = RestError> = std::result::Result<T, E>;

/// `GET /connector-plugins`.
pub(crate) async fn list(State(rest): State<RestState>, query: Query) -> Json<Value> {
    let registry = rest.herder.view().registry();
    let connectors = registry.plugins().iter();
    let mut all: Vec<Value> = connectors
        .map(|plugin| json!({ "class": plugin.info.class, "type": kind(plugin), "version": plugin.info.version }))
        .collect();
    if !query.flag("connectorsOnly", true) {
        for (class, kind) in rest.converters.list() {
            all.push(json!({ "class": class, "type": kind, "version": env!("CARGO_PKG_VERSION") }));
        }
        let transforms = levada_transforms::classes().into_iter().map(|class| (class.name, "transformation"));
        let predicates = predicate::CLASSES.into_iter().map(|class| (class.name, "predicate"));
        for (class, kind) in transforms.chain(predicates) {
            all.push(json!({ "class": class, "type": kind, "version": env!("CARGO_PKG_VERSION") }));
        }
        for component in components(&registry) {
            all.push(json!({ "class": component.class, "type": component.kind.name(), "version": component.version }));
        }
    }
    Json(json!(all))
}

/// The transforms, predicates and converters of libraries and jars that no built-in one hides.
fn components(registry: &Registry) -> impl Iterator<Item = &Component> {
    let all = registry.components().iter().map(|component| &**component);
    all.filter(|component| !stages::is_built_in(component.kind, &component.class))
}

fn kind(plugin: &Plugin) -> &'static str {
    match plugin.info.kind {
        ConnectorKind::Source => "source",
        ConnectorKind::Sink => "sink",
    }
}

/// `GET /connector-plugins/{plugin}/config`.
pub(crate) async fn config(State(rest): State<RestState>, params: Params, query: Query) -> Result<Json<Value>> {
    let name = params.get(0);
    let asked = query.first("version");
    if let Some(plugin) = rest.herder.view().registry().find(name) {
        has_version(&plugin.info.class, &plugin.versions(), asked)?;
        return Ok(Json(json!(validate::plugin_definitions(plugin))));
    }
    let (def, versions) = component_keys(&rest, name)?;
    has_version(name, &versions, asked)?;
    Ok(Json(json!(def.info())))
}

/// `GET /v1/plugins/{plugin}/schema`.
pub(crate) async fn schema(State(rest): State<RestState>, params: Params, query: Query) -> Result<Json<Value>> {
    let name = params.get(0);
    let registry = rest.herder.view().registry();
    let Some(plugin) = registry.find(name) else {
        return Ok(Json(config_schema::of_config(&component_keys(&rest, name)?.0, name)));
    };
    let mut schema = config_schema::of_config(&validate::all_keys(plugin), &plugin.info.class);
    config_schema::allow_preset(&mut schema, &levada_connect::preset::supplied_keys(plugin));
    Ok(Json(if query.flag("file", false) { config_schema::of_file(schema) } else { schema }))
}

/// The keys and the versions of a converter, transform or predicate.
fn component_keys(rest: &RestState, name: &str) -> Result<(ConfigDef, Vec<String>)> {
    use ComponentKind::{Converter, HeaderConverter, Predicate, Transformation};
    let converter = rest.converters.converter(name).or_else(|| rest.converters.header_converter(name));
    let transform = || levada_transforms::find(name).map(|class| class.config_def());
    let def = converter.or_else(transform).or_else(|| predicate::find(name).map(|class| class.config_def()));
    if let Some(def) = def {
        return Ok((def, BUILT_IN_VERSIONS.iter().copied().map(str::to_owned).collect()));
    }
    let registry = rest.herder.view().registry();
    let found = [Converter, HeaderConverter, Transformation, Predicate]
        .into_iter()
        .find_map(|kind| registry.component(kind, name));
    let unknown = || RestError::not_found(format!("Unknown plugin {name}{}.", registry.why_missing(name)));
    found.map(|component| (component.config_def.clone(), vec![component.version.clone()])).ok_or_else(unknown)
}

/// Whether one of a plugin's versions is the requested one (KIP-891), which may be exact, in brackets, or `latest`.
fn has_version(class: &str, versions: &[impl AsRef<str>], asked: Option<&str>) -> Result<()> {
    let versions: Vec<&str> = versions.iter().map(AsRef::as_ref).collect();
    let exact = |asked: &str| {
        let inner = asked.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(asked);
        asked.is_empty() || asked == "latest" || versions.contains(&inner.trim())
    };
    if asked.map(str::trim).is_none_or(exact) {
        return Ok(());
    }
    Err(RestError::bad_request(format!(
        "Plugin {class} not found that matches the version range {}, available versions: [{}]",
        asked.unwrap_or_default(),
        versions.join(", ")
    )))
}

/// `PUT /connector-plugins/{plugin}/config/validate`.
pub(crate) async fn check(
    State(rest): State<RestState>,
    params: Params,
    JsonBody(body): JsonBody,
) -> Result<Json<Value>> {
    let config = config_of(&rest, params.get(0), body)?;
    let validation = rest.herder.validate(&rest.herder.view().with_former_defaults(&config)).await?;
    Ok(Json(auth::checked(&rest, &config, validation.info())))
}

/// `PUT /v1/connector-plugins/{plugin}/config/validate`.
pub(crate) async fn findings(
    State(rest): State<RestState>,
    params: Params,
    query: Query,
    JsonBody(body): JsonBody,
) -> Result<Json<FindingList>> {
    let config = config_of(&rest, params.get(0), body)?;
    let scrutiny = Scrutiny { is_strict: query.flag("strict", false), always_advises: query.flag("all", false) };

    let mut findings = rest.connectors.findings_with(&config, scrutiny).await?;
    if findings.error_count == 0 {
        findings.warn(rest.repairs.forecast(&config).await);
    }
    Ok(Json(auth::redact_findings(&rest, &config, findings)))
}

/// The configuration in a request to a plugin's route.
fn config_of(rest: &RestState, asked: &str, body: Value) -> Result<RawConfig> {
    let config = dto::parse_config(body)?;
    let given = config.get("connector.class").and_then(Option::as_deref).map(str::trim);
    if let Some(given) = given.filter(|given| !means_same(rest, asked, given)) {
        let text = format!("Included connector type {given} does not match request type {asked}");
        return Err(RestError::bad_request(text));
    }
    let name = config.get("name").cloned().flatten().unwrap_or_default();
    auth::reveal(rest, &name, config)
}

/// Whether two names resolve to the same plugin. If either name is unknown, a matching suffix is enough.
fn means_same(rest: &RestState, asked: &str, given: &str) -> bool {
    let registry = rest.herder.view().registry();
    match (registry.find(asked), registry.find(given)) {
        (Some(asked), Some(given)) => asked.info.class == given.info.class,
        _ => {
            let short = |name: &str| name.strip_suffix("Connector").unwrap_or(name).to_owned();
            short(given).ends_with(&short(asked))
        }
    }
}

/// `GET /v1/plugins`.
pub(crate) async fn origins(State(rest): State<RestState>) -> Json<PluginCatalog> {
    let registry = rest.herder.view().registry();
    let plugins = registry.plugins().iter().map(|plugin| LoadedPlugin {
        class: plugin.info.class.clone(),
        aliases: plugin.info.aliases.clone(),
        kind: kind(plugin).to_owned(),
        version: plugin.info.version.clone(),
        placement: plugin.placement.name().to_owned(),
        location: location(&plugin.origin),
    });
    let components = components(&registry).map(|component| LoadedPlugin {
        class: component.class.clone(),
        aliases: component.aliases.clone(),
        kind: component.kind.name().to_owned(),
        version: component.version.clone(),
        placement: component.placement().name().to_owned(),
        location: location(&component.origin),
    });
    let superseded = registry.superseded().iter().map(|other| SupersededPlugin {
        class: other.class.clone(),
        version: other.version.clone(),
        location: location(&other.origin),
        by: location(&other.by),
        is_program: matches!(other.origin, Origin::Program(_)),
    });
    let rejected = registry
        .skipped()
        .iter()
        .map(|file| RejectedLibrary { path: file.path.to_string_lossy().into_owned(), reason: file.reason.clone() });
    let path = rest.herder.view().loader().into_iter().flat_map(|loader| loader.path());
    let path = path.filter_map(|entry| Some(std::path::absolute(entry).ok()?.to_string_lossy().into_owned()));
    Json(PluginCatalog {
        path: path.collect(),
        plugins: plugins.collect(),
        components: components.collect(),
        superseded: superseded.collect(),
        rejected: rejected.collect(),
    })
}

/// `POST /v1/plugins/reload`.
pub(crate) async fn reload(State(rest): State<RestState>) -> Result<Json<PluginReload>> {
    let reloaded = levada_connect::herder::reload_plugins(&rest.herder).await?;
    let changes = reloaded.changes.into_iter().map(|change| PluginChange {
        path: change.path.to_string_lossy().into_owned(),
        change: change.kind.name().to_owned(),
        classes: change.classes,
        reason: change.reason,
    });
    Ok(Json(PluginReload {
        worker: rest.advertised_url.clone(),
        changes: changes.collect(),
        restarted: reloaded.restarted,
    }))
}

/// The path of a library or jar; `None` for a plugin that is compiled in.
pub(crate) fn location(origin: &Origin) -> Option<String> {
    origin.path().map(|path| path.to_string_lossy().into_owned())
}
