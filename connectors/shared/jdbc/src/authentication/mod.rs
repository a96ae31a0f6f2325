//! Authentication to PostgreSQL and MySQL with a token of the node's cloud identity, for the JDBC classes and the CDC sources.
//!
//! A token is sent as a cleartext password, so a client that has one always verifies the server's certificate and name. The
//! binary installs the issuer, which keeps the clouds' SDKs out of the connectors.

mod login;
mod selection;
mod source_keys;

pub use login::{Issuer, Login, TokenError, TokenRequest, install_issuer};
pub use selection::{Authentication, Provider};
pub(crate) use selection::{Method, is_parameter};
