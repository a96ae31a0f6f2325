//! Keys of the sink: three dialects, each read into the same [`Settings`].

mod aiven;
mod confluent;
mod debezium;
mod jdbc;
mod own;
mod rules;
mod settings;

pub(crate) use crate::jdbc::JdbcUrl;
pub(crate) use aiven::AivenConfig;
pub(crate) use confluent::ConfluentConfig;
pub(crate) use debezium::DebeziumConfig;
pub(crate) use levada_connector_kit::jdbc::Dialect;
pub(crate) use own::{NestedValues, OwnConfig};
pub(crate) use rules::{ignored, native_types_advice, rounding_advice, unsupported};
pub(super) use settings::Settings;
pub(crate) use settings::{InsertMode, PkMode, config_def};
