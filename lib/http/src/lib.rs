//! The HTTP client of connectors, converters and token sources.
//!
//! [`HttpClient::call`] sends a request with the configured credentials and reads a bounded response. The caller decides what
//! the response means. No message contains a secret (invariant 12), no response is read past its limit (invariant 9), and
//! nothing is taken from the process's environment, proxies included.
//!
//! [`IdentityProviderClient`] serves SASL/OAUTHBEARER, where tokens and signing keys are used outside HTTP.

mod auth;
mod call;
mod identity_provider;
mod oauth;
mod response;
mod retry_after;
mod secrets;
mod settings_error;
mod statuses;
mod tls;
mod transport;

pub use auth::Auth;
pub use call::{Call, CallError, ClientSettings, HttpClient, ProxySettings, Redirects, shown};
pub use identity_provider::IdentityProviderClient;
pub(crate) use oauth::AccessToken;
pub use oauth::{ClientAuthentication, GrantError, OauthSettings};
pub use reqwest::{Method, Url, header};
pub use response::HttpResponse;
pub use retry_after::wait_of;
pub use secrets::{is_credential_name, looks_like_token};
pub use settings_error::SettingsError;
pub use statuses::StatusRanges;
pub use tls::{StoreFile, TlsSettings};
pub(crate) use transport::TransportError;
