//! The sink's settings, with what this crate derives from them.

use crate::{
    endpoint::{Access, Endpoint},
    error::{Error, Result},
};
use levada_connector_api::Config;
use levada_connector_kit::{
    Zone,
    jdbc::sink::{Dialect, Settings, event::Placeholder},
};

pub(super) struct Target {
    pub settings: Settings,
    /// The zone of instants in columns without one; `None` for UTC.
    pub zone: Option<Zone>,
    pub placeholder: Placeholder,
}

impl Target {
    pub(super) fn read(dialect: Dialect, config: &Config) -> Result<Self> {
        let settings = Settings::read(dialect, config)?;
        let key = if dialect == Dialect::Debezium { "use.time.zone" } else { "db.timezone" };
        let zone = (!settings.utc).then(|| Zone::named(&settings.zone)).transpose();
        let zone = zone.map_err(|error| Error::setup(key, error.to_string()))?;
        Ok(Self { zone, placeholder: Placeholder::new(&settings.placeholder), settings })
    }

    pub(super) fn endpoint(&self) -> Endpoint<'_> {
        let Settings { url, user, password, keys, .. } = &self.settings;
        Endpoint { url, user: user.as_deref(), user_key: keys.user, password: password.as_ref() }
    }

    pub(super) fn access(&self) -> Access {
        if self.settings.create { Access::Create } else { Access::Write }
    }
}
