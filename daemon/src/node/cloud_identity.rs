//! Gives the database connectors and the worker's Kafka clients the tokens of the node's cloud identity.

use levada_bus::external::{MskOptions, MskSigner};
use levada_client::TokenError as KafkaTokenError;
use levada_clouds::{
    GcsCredentials,
    identity::{AccessTokens, Audience, msk_token, rds_token},
};
use levada_connector_api::config::Secret;
use levada_connector_jdbc::authentication::{Provider, TokenError, TokenRequest};
use levada_s3::AssumeRole;
use std::{sync::LazyLock, time::Duration};

/// The longest session that every role allows.
const ROLE_SESSION: Duration = Duration::from_secs(3600);

static CLOUD_SQL: LazyLock<AccessTokens> = LazyLock::new(|| {
    let scopes = "https://www.googleapis.com/auth/sqlservice.login".to_owned();
    AccessTokens::new(Audience::Google { credentials: GcsCredentials::Default, scopes })
});
static AZURE_DATABASE: LazyLock<AccessTokens> =
    LazyLock::new(|| AccessTokens::new(Audience::Entra("https://ossrdbms-aad.database.windows.net")));

pub(super) fn database_token(request: &TokenRequest) -> Result<Secret, TokenError> {
    let TokenRequest { provider, host, port, user, region, region_key, rejected } = request;

    let token = match provider {
        Provider::Aws => rds_token(host, *port, user, (region_key, region.as_deref()), rejected.is_some()),
        Provider::Google => CLOUD_SQL.token_for(host, rejected.as_ref(), &()),
        Provider::Entra => AZURE_DATABASE.token_for(host, rejected.as_ref(), &()),
    };
    token.map_err(|error| TokenError { is_transient: error.is_transient(), cause: error.into() })
}

/// The signer for the cluster with these bootstrap servers.
#[derive(Debug)]
pub(super) struct MskCluster(pub Vec<String>);

impl MskSigner for MskCluster {
    fn sign(&self, options: &MskOptions) -> Result<(Secret, Duration), KafkaTokenError> {
        let MskOptions { role_arn, session_name, external_id, sts_region } = options.clone();
        let role = role_arn.map(|arn| AssumeRole { arn, session_name, external_id, duration: ROLE_SESSION });

        msk_token(&self.0, role, sts_region.as_deref()).map_err(|error| {
            let message = format!("no token for Amazon MSK: {error}");
            if error.is_transient() { KafkaTokenError::Unavailable(message) } else { KafkaTokenError::Refused(message) }
        })
    }
}
