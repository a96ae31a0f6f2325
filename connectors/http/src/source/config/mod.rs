//! Keys of the polling source: three dialects, each read into the same [`Settings`].

mod castorm;
mod confluent;
mod own;
mod settings;
mod sync;

pub(crate) use own::ValueFormat;
pub(super) use settings::Settings;
pub(crate) use settings::{Dialect, Endpoint, value_form};
pub(crate) use sync::converter_defaults;
pub(super) use sync::{DeleteSettings, SyncSettings, preset_defaults};
