//! Stage classes, and the request that opens an instance of one.

use crate::{Config, ConfigDef, ConnectorError, ConnectorInfo, ConnectorKind, Result, abi::json};
use bytes::Bytes;
use serde_json::{Value as Json, json};
use std::{fmt, sync::Arc};

/// What a stage does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum StageKind {
    /// Converts keys or values.
    Converter,
    /// Converts headers.
    HeaderConverter,
    /// A single message transform.
    Transformation,
    /// Selects the records for a transform.
    Predicate,
}

impl StageKind {
    /// The name in the plugin protocol and in `GET /connector-plugins`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Converter => "converter",
            Self::HeaderConverter => "header_converter",
            Self::Transformation => "transformation",
            Self::Predicate => "predicate",
        }
    }

    /// The kind that has this name.
    pub fn from_name(name: &str) -> Option<Self> {
        let all = [Self::Converter, Self::HeaderConverter, Self::Transformation, Self::Predicate];
        all.into_iter().find(|kind| kind.name() == name)
    }
}

/// Describes a stage class.
#[derive(Clone, Debug)]
pub struct StageInfo {
    /// What it does. A class that converts both values and headers is described twice.
    pub kind: StageKind,
    /// Full class name.
    pub class: String,
    /// Other names of the same class.
    pub aliases: Vec<String>,
    /// Version.
    pub version: String,
    /// Its keys, without a prefix.
    pub config_def: ConfigDef,
}

impl StageInfo {
    /// Reads the JSON of an `info` call, which has the same form as a connector's.
    pub fn from_json(value: &Json, kind: StageKind) -> Result<Self> {
        let ConnectorInfo { class, aliases, version, config_def, .. } = json::to_info(value, ConnectorKind::Source)?;
        Ok(Self { kind, class, aliases, version, config_def })
    }

    /// The JSON of an `info` call, with the member `kind`.
    pub fn to_json(&self) -> Json {
        let mut info = ConnectorInfo::new(&self.class, ConnectorKind::Source, &self.version, self.config_def.clone());
        info.aliases.clone_from(&self.aliases);
        let mut value = json::of_info(&info);
        if let Some(members) = value.as_object_mut() {
            members.insert("kind".to_owned(), self.kind.name().into());
        }
        value
    }
}

/// A request for an instance. It has no `Debug`, because the configuration may hold secrets.
#[derive(Clone)]
pub struct StageRequest {
    /// What it does.
    pub kind: StageKind,
    /// Full class name.
    pub class: String,
    /// Its own keys, without a prefix.
    pub config: Config,
    /// Whether a converter is for keys.
    pub is_key: bool,
}

impl StageRequest {
    /// The payload of the plugin protocol's `stage_open`.
    pub fn to_json(&self) -> Json {
        let config = json::of_config(&self.config);
        json!({ "kind": self.kind.name(), "class": self.class, "config": config, "is_key": self.is_key })
    }

    /// Reads [`Self::to_json`].
    pub fn from_json(value: &Json) -> Result<Self> {
        let text = |name: &str| value.get(name).and_then(Json::as_str);
        let (Some(kind), Some(class)) = (text("kind").and_then(StageKind::from_name), text("class")) else {
            return Err(ConnectorError::fatal("the request for a stage has no known kind or no class"));
        };
        let config = json::to_config(value.get("config").cloned().unwrap_or_else(|| json!({})))?;
        let is_key = value.get("is_key").and_then(Json::as_bool).unwrap_or(false);
        Ok(Self { kind, class: class.to_owned(), config, is_key })
    }
}

/// An open instance. Dropping it closes the instance.
pub trait RawStage: Send {
    /// Takes an encoded batch and returns encoded outcomes. An error means that the stage itself is broken.
    fn apply(&mut self, batch: &[u8]) -> Result<Bytes>;
}

/// Opens an instance, and blocks meanwhile. The first argument is the configuration of the connector that uses it, which
/// decides about the process that it runs in.
pub type OpenStage = Arc<dyn Fn(&Config, &StageRequest) -> Result<Box<dyn RawStage>> + Send + Sync>;

/// A stage class and the factory of its instances.
#[derive(Clone)]
pub struct StageClass {
    /// Its description.
    pub info: StageInfo,
    /// Opens instances.
    pub open: OpenStage,
}

impl fmt::Debug for StageClass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StageClass").field("info", &self.info).finish_non_exhaustive()
    }
}
