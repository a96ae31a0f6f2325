//! The keys that select the authentication of a CDC source.

use super::selection::{Authentication, Method};
use levada_connector_api::{
    Config, ConfigDef, ConnectorConfig,
    config::{KeyError, Reader},
};

const REGION_KEY: &str = "database.aws.region";

#[derive(ConnectorConfig)]
#[config(rule = check)]
#[expect(dead_code, reason = "the values are read by name, like the parameters of a URL")]
struct Keys {
    /// `password`, or a token of the node's cloud identity: `aws-iam`, `gcp-iam` or `azure-entra`. With a token, TLS always
    /// verifies the server's certificate and name.
    #[config(key = "database.authentication", group = "Cloud identity", display = "Authentication")]
    method: Option<Method>,
    /// The region for `aws-iam`. By default, it is read from the host name, or else from `AWS_REGION`.
    #[config(key = "database.aws.region", importance = "low", group = "Cloud identity")]
    region: Option<String>,
    /// Another name of `database.aws.region`.
    #[config(key = "database.iamRegion", importance = "low", group = "Cloud identity")]
    iam_region: Option<String>,
    /// Debezium's `PostgresAwsIamConnectionFactory` selects `aws-iam`. No class is loaded.
    #[config(key = "database.connection.factory.class", importance = "low", group = "Cloud identity")]
    factory: Option<String>,
    /// The item `iam` selects `aws-iam`.
    #[config(key = "database.wrapperPlugins", importance = "low", group = "Cloud identity")]
    wrapper_plugins: Option<String>,
    /// `AWS-IAM` selects `aws-iam`.
    #[config(key = "database.credentialType", importance = "low", group = "Cloud identity")]
    credential_type: Option<String>,
    /// `true` selects `gcp-iam`.
    #[config(key = "database.enableIamAuth", importance = "low", group = "Cloud identity")]
    iam_auth: Option<String>,
    /// `AzurePostgresqlAuthenticationPlugin` selects `azure-entra`. No class is loaded.
    #[config(key = "database.authenticationPluginClassName", importance = "low", group = "Cloud identity")]
    postgres_plugin: Option<String>,
    /// `AzureMysqlAuthenticationPlugin` selects `azure-entra`. No class is loaded.
    #[config(key = "database.defaultAuthenticationPlugin", importance = "low", group = "Cloud identity")]
    mysql_plugin: Option<String>,
    /// Another name of `database.iamRegion`.
    #[config(key = "driver.iamRegion", importance = "low", group = "Cloud identity")]
    driver_iam_region: Option<String>,
    /// Another name of `database.wrapperPlugins`.
    #[config(key = "driver.wrapperPlugins", importance = "low", group = "Cloud identity")]
    driver_wrapper_plugins: Option<String>,
    /// Another name of `database.credentialType`.
    #[config(key = "driver.credentialType", importance = "low", group = "Cloud identity")]
    driver_credential_type: Option<String>,
    /// Another name of `database.enableIamAuth`.
    #[config(key = "driver.enableIamAuth", importance = "low", group = "Cloud identity")]
    driver_iam_auth: Option<String>,
    /// Another name of `database.authenticationPluginClassName`.
    #[config(key = "driver.authenticationPluginClassName", importance = "low", group = "Cloud identity")]
    driver_postgres_plugin: Option<String>,
    /// Another name of `database.defaultAuthenticationPlugin`.
    #[config(key = "driver.defaultAuthenticationPlugin", importance = "low", group = "Cloud identity")]
    driver_mysql_plugin: Option<String>,
}

/// A parameter's key and value. Debezium passes the keys with either prefix to its driver.
fn find(name: &str, mut get: impl FnMut(&str) -> Option<String>) -> Option<(String, String)> {
    ["database", "driver"].into_iter().find_map(|prefix| {
        let key = format!("{prefix}.{name}");
        let value = get(&key)?.trim().to_owned();
        (!value.is_empty()).then_some((key, value))
    })
}

fn check(config: &Config) -> Vec<KeyError> {
    let entry = |name: &str| find(name, |key| config.get(key).cloned());
    let conflict = Authentication::of_source(config).conflict(|name| Some(entry(name)?.1));

    let error =
        conflict.and_then(|(name, reason)| entry(name).map(|(key, value)| KeyError::invalid(&key, &value, reason)));
    error.into_iter().collect()
}

impl Authentication {
    /// The authentication of a CDC source.
    pub fn of_source(config: &Config) -> Self {
        Self::select(REGION_KEY, |name| Some(find(name, |key| config.get(key).cloned())?.1))
    }
}

impl ConnectorConfig for Authentication {
    fn config_def() -> ConfigDef {
        Keys::config_def()
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        Some(Self::select(REGION_KEY, |name| Some(find(name, |key| reader.field::<Option<String>>(key).flatten())?.1)))
    }
}
