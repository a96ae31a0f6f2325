//! Reads the settings of AWS's IAM library for Amazon MSK. A listener for IAM accepts both of its mechanisms, so
//! `AWS_MSK_IAM` is served by OAUTHBEARER too. The binary supplies the signer, which keeps AWS's SDK out of this crate.

use levada_client::{TokenError, jaas::parse_jaas};
use levada_connector_api::config::Secret;
use std::{fmt::Debug, time::Duration};

pub(super) const MECHANISM: &str = "AWS_MSK_IAM";
/// The keys that may name [`HANDLER`].
pub(super) const HANDLER_KEYS: [&str; 2] = ["sasl.login.callback.handler.class", "sasl.client.callback.handler.class"];
pub(super) const HANDLER: &str = "software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler";

/// Options that would select another identity, each with the environment variable that replaces it.
const UNSUPPORTED: [(&str, &str); 4] = [
    ("awsProfileName", "AWS_PROFILE"),
    ("awsRoleAccessKeyId", "AWS_ACCESS_KEY_ID"),
    ("awsRoleSecretAccessKey", "AWS_SECRET_ACCESS_KEY"),
    ("awsRoleSessionToken", "AWS_SESSION_TOKEN"),
];

/// Signs tokens for the worker's cluster.
pub trait MskSigner: Debug + Send + Sync {
    /// A new token, and how long it is valid. It may block.
    fn sign(&self, options: &MskOptions) -> Result<(Secret, Duration), TokenError>;
}

/// The options in `sasl.jaas.config`.
#[derive(Clone, Debug)]
pub struct MskOptions {
    /// A role to assume with the node's credentials.
    pub role_arn: Option<String>,
    /// The name of the role's sessions. MSK rejects a reauthentication under another name, so it never changes.
    pub session_name: String,
    /// The id that the role's owner requires.
    pub external_id: Option<Secret>,
    /// The region whose STS is asked.
    pub sts_region: Option<String>,
}

impl MskOptions {
    pub(super) fn parse(jaas: Option<&str>) -> Result<Self, String> {
        let jaas = jaas.map(parse_jaas).transpose().map_err(|cause| format!("sasl.jaas.config: {cause}"))?;
        let jaas = jaas.unwrap_or_default();
        if !["", "IAMLoginModule", "OAuthBearerLoginModule"].contains(&jaas.class.as_str()) {
            return Err(format!("sasl.jaas.config has {}: AWS IAM needs IAMLoginModule", jaas.class));
        }

        let option = |name: &str| jaas.options.get(name).filter(|value| !value.is_empty()).cloned();
        if let Some((name, variable)) = UNSUPPORTED.iter().find(|(name, _)| option(name).is_some()) {
            return Err(format!("sasl.jaas.config: remove {name}, and set {variable} in the node's environment"));
        }

        Ok(Self {
            role_arn: option("awsRoleArn"),
            session_name: option("awsRoleSessionName").unwrap_or_else(|| "levada".to_owned()),
            external_id: option("awsRoleExternalId").map(Secret::from),
            sts_region: option("awsStsRegion"),
        })
    }
}
