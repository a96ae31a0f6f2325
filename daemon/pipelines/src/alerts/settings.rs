//! Where alerts go, and in which format.

use levada_env::time::Duration;
use levada_http::Url;

pub(super) const URL_KEY: &str = "worker.alerts.url";
pub(super) const HEARTBEAT_KEY: &str = "worker.alerts.heartbeat.url";
/// The parameter of a PagerDuty URL that is moved into the body.
const ROUTING_KEY: &str = "routing_key";

/// The settings `worker.alerts.*`. The URLs are secrets, so it has no `Debug` (invariant 12).
#[derive(Clone, Default)]
pub struct AlertSettings {
    /// The receiver. It may have placeholders of config providers.
    pub url: Option<String>,
    /// Without one, the receiver's host decides.
    pub format: Option<Format>,
    /// How long a problem must last before it is sent.
    pub delay: Duration,
    /// Gets a request each minute. It may have placeholders too.
    pub heartbeat_url: Option<String>,
}

impl AlertSettings {
    /// Checks the URLs that have no placeholder. The others are resolved for each request, so that they can be rotated.
    pub fn check(&self, has_placeholder: impl Fn(&str) -> bool) -> Result<(), UrlError> {
        if let Some(url) = self.url.as_ref().filter(|url| !has_placeholder(url)) {
            Target::new(parse_url(URL_KEY, url)?, self.format)?;
        }
        if let Some(url) = self.heartbeat_url.as_ref().filter(|url| !has_placeholder(url)) {
            parse_url(HEARTBEAT_KEY, url)?;
        }
        Ok(())
    }
}

/// The form of a message's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Levada's own.
    Json,
    /// An incoming webhook of Slack, Mattermost, or Discord's Slack route.
    Slack,
    /// An Adaptive Card for a workflow of Microsoft Teams.
    Teams,
    /// PagerDuty's Events API v2.
    PagerDuty,
}

impl Format {
    /// The format with this value of `worker.alerts.format`.
    pub fn named(name: &str) -> Option<Self> {
        let all =
            [("json", Self::Json), ("slack", Self::Slack), ("teams", Self::Teams), ("pagerduty", Self::PagerDuty)];
        all.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, format)| format)
    }

    fn of_host(host: &str) -> Self {
        let is_in = |domain: &str| host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));

        if ["slack.com", "discord.com"].into_iter().any(is_in) {
            Self::Slack
        } else if ["powerplatform.com", "logic.azure.com", "webhook.office.com"].into_iter().any(is_in) {
            Self::Teams
        } else if is_in("pagerduty.com") {
            Self::PagerDuty
        } else {
            Self::Json
        }
    }
}

/// Why a URL cannot be used. No message has the URL (invariant 12).
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum UrlError {
    /// The value of this setting is no web address.
    #[error(
        "{0} must be a URL that begins with https:// or http://, or a placeholder of one of worker.config.providers"
    )]
    Invalid(&'static str),
    /// PagerDuty needs the key of an integration.
    #[error("for PagerDuty, end {URL_KEY} with ?{ROUTING_KEY}= and the integration key")]
    NoRoutingKey,
}

pub(super) fn parse_url(key: &'static str, text: &str) -> Result<Url, UrlError> {
    let url = Url::parse(text.trim()).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    url.ok_or(UrlError::Invalid(key))
}

/// A receiver with its secrets resolved.
pub(super) struct Target {
    pub url: Url,
    pub format: Format,
    /// Empty unless the format is PagerDuty's.
    pub routing_key: String,
}

impl Target {
    pub(super) fn new(mut url: Url, format: Option<Format>) -> Result<Self, UrlError> {
        let format = format.unwrap_or_else(|| Format::of_host(url.host_str().unwrap_or_default()));
        if format != Format::PagerDuty {
            return Ok(Self { url, format, routing_key: String::new() });
        }

        let key = url.query_pairs().find(|(name, value)| name == ROUTING_KEY && !value.is_empty());
        let routing_key = key.ok_or(UrlError::NoRoutingKey)?.1.into_owned();

        url.set_query(None);
        Ok(Self { url, format, routing_key })
    }

    /// Whether the URL has the form of Mattermost's webhooks, which end with `/hooks/ID` on any host.
    pub(super) fn is_mattermost(&self) -> bool {
        self.url.path().trim_end_matches('/').rsplit('/').nth(1) == Some("hooks")
    }
}
