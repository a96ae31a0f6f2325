//! The settings that say where credentials come from.

use levada_connector_api::config::Secret;
use levada_store::Result;
use std::{
    fmt::Debug,
    sync::Arc,
    time::{Duration, SystemTime},
};

/// Where the base credentials come from.
#[derive(Clone, Debug)]
pub enum CredentialSource {
    /// Keys from the configuration.
    Keys {
        /// Access key id.
        access_key: Secret,
        /// Secret access key.
        secret_key: Secret,
    },
    /// Keys that the caller obtains, and renews when they are about to expire or the store rejects them.
    Issued(Arc<dyn IssueKeys>),
    /// The first of environment, web identity, profile and container that has any; then the instance, if that is allowed.
    Chain,
    /// `AWS_ACCESS_KEY_ID` and its siblings.
    Environment,
    /// The token in `AWS_WEB_IDENTITY_TOKEN_FILE`, for the role `AWS_ROLE_ARN`.
    WebIdentity,
    /// A profile with keys, a role, single sign-on, a session of `aws login` or a credential process.
    Profile,
    /// The endpoint that ECS, Fargate and EKS Pod Identity name in the environment.
    Container,
    /// The instance metadata service.
    Instance,
    /// The container's if the environment names an endpoint, else the instance's.
    ContainerOrInstance,
    /// None: requests are not signed.
    Anonymous,
}

/// Keys that may belong to a session.
#[derive(Clone, Debug)]
pub struct SessionKeys {
    /// Access key id.
    pub access_key: Secret,
    /// Secret access key.
    pub secret_key: Secret,
    /// The session's token.
    pub session_token: Option<Secret>,
    /// When they expire.
    pub expiry: Option<SystemTime>,
}

/// A source of keys outside the SDK.
pub trait IssueKeys: Debug + Send + Sync {
    /// Returns the newest keys. It may block.
    fn issue(&self) -> Result<SessionKeys>;
}

impl IssueKeys for SessionKeys {
    fn issue(&self) -> Result<SessionKeys> {
        Ok(self.clone())
    }
}

/// A role to assume with the base credentials.
#[derive(Clone, Debug)]
pub struct AssumeRole {
    /// Its ARN.
    pub arn: String,
    /// Name of the session, which the role's logs show.
    pub session_name: String,
    /// The id that the role's owner requires.
    pub external_id: Option<Secret>,
    /// How long the credentials are valid.
    pub duration: Duration,
}
