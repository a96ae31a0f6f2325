//! Selects the kind of authentication from Levada's parameter or a Java driver's, and checks TLS against it. Pure.

use levada_connector_api::{ConfigEnum, config::ConfigEnum as _};

/// The value of the key `authentication`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(crate) enum Method {
    Password,
    AwsIam,
    GcpIam,
    AzureEntra,
}

/// The issuer of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Provider {
    /// AWS IAM, for RDS and Aurora.
    Aws,
    /// Google's IAM, for Cloud SQL.
    Google,
    /// Microsoft Entra ID, for Azure Database.
    Entra,
}

/// The parameters of Debezium and the Java drivers, each with the list item or the simple class name that selects a provider.
const SPELLINGS: [(&str, &str, Provider); 6] = [
    ("connection.factory.class", "PostgresAwsIamConnectionFactory", Provider::Aws),
    ("wrapperPlugins", "iam", Provider::Aws),
    ("credentialType", "AWS-IAM", Provider::Aws),
    ("enableIamAuth", "true", Provider::Google),
    ("authenticationPluginClassName", "AzurePostgresqlAuthenticationPlugin", Provider::Entra),
    ("defaultAuthenticationPlugin", "AzureMysqlAuthenticationPlugin", Provider::Entra),
];
const OWN: [&str; 3] = ["authentication", "aws.region", "iamRegion"];

const TLS_MODES: [&str; 3] = ["sslmode", "sslMode", "ssl.mode"];
/// The drivers' flags, each with the value that weakens TLS.
const WEAK_FLAGS: [(&str, &str); 6] = [
    ("ssl", "false"),
    ("useSSL", "false"),
    ("useSsl", "false"),
    ("verifyServerCertificate", "false"),
    ("trustServerCertificate", "true"),
    ("disableSslHostnameVerification", "true"),
];

/// Whether a URL's parameter has a part in the `selected` authentication.
pub(crate) fn is_parameter(name: &str, value: &str, selected: &Authentication) -> bool {
    let is_spelling = SPELLINGS.iter().any(|(known, item, _)| *known == name && has_item(value, item));
    OWN.contains(&name) || (is_spelling && selected.has_token())
}

fn has_item(list: &str, wanted: &str) -> bool {
    list.split(',').filter_map(|item| item.trim().rsplit('.').next()).any(|item| item.eq_ignore_ascii_case(wanted))
}

/// How connections authenticate. The default is a password.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Authentication {
    pub(super) provider: Option<Provider>,
    pub(super) region: Option<String>,
    /// The key that names the region, for messages.
    pub(super) region_key: &'static str,
}

impl Authentication {
    /// Whether a token takes the place of the password.
    pub fn has_token(&self) -> bool {
        self.provider.is_some()
    }

    /// Reads the parameters. Levada's own takes precedence.
    pub(crate) fn select(region_key: &'static str, mut get: impl FnMut(&str) -> Option<String>) -> Self {
        let provider = match get("authentication").as_deref().and_then(Method::parse) {
            Some(Method::Password) => None,
            Some(Method::AwsIam) => Some(Provider::Aws),
            Some(Method::GcpIam) => Some(Provider::Google),
            Some(Method::AzureEntra) => Some(Provider::Entra),
            // Earlier releases ignored the drivers' spellings, and used the password.
            None if get("password").is_some() => None,
            None => SPELLINGS
                .iter()
                .find(|(name, item, _)| get(name).is_some_and(|value| has_item(&value, item)))
                .map(|(.., provider)| *provider),
        };
        Self { provider, region: get("aws.region").or_else(|| get("iamRegion")), region_key }
    }

    /// The first parameter that does not go with a token, and the reason with its fix.
    pub(crate) fn conflict(&self, get: impl Fn(&str) -> Option<String>) -> Option<(&'static str, &'static str)> {
        if !self.has_token() {
            return None;
        }
        if get("socketFactory").is_some() {
            return Some((
                "socketFactory",
                "it is a Java class and is not loaded; remove it, and name the server's host",
            ));
        }

        let normalized = |name: &str| get(name).map(|value| value.to_ascii_lowercase().replace('_', "-"));
        let is_weak = |mode: String| mode != "verify-full" && mode != "verify-identity";
        let mode = TLS_MODES.into_iter().find(|name| normalized(name).is_some_and(is_weak));
        let flag = WEAK_FLAGS.into_iter().find(|(name, weak)| normalized(name).as_deref() == Some(*weak));

        let reason = "a token is sent only over TLS that verifies the server's certificate and name; remove this setting, \
                      because verify-full is the default with a token";
        mode.or(flag.map(|(name, _)| name)).map(|name| (name, reason))
    }
}

impl Method {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        Self::VARIANTS.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|(_, method)| *method)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::JdbcUrl;
    use levada_connector_api::Config;

    #[test]
    fn the_drivers_spellings_select_a_provider_unless_the_key_does() {
        for (query, expected) in [
            ("wrapperPlugins=failover,iam", Some(Provider::Aws)),
            ("wrapperPlugins=failover", None),
            ("wrapperPlugins=iam&password=p&sslmode=require", None),
            ("enableIamAuth=TRUE", Some(Provider::Google)),
            ("enableIamAuth=false", None),
            ("authenticationPluginClassName=com.azure.AzurePostgresqlAuthenticationPlugin", Some(Provider::Entra)),
            ("wrapperPlugins=iam&authentication=password&sslmode=disable", None),
            ("authentication=gcp-iam&sslmode=verify-full", Some(Provider::Google)),
        ] {
            let url = JdbcUrl::parse(&format!("jdbc:aws-wrapper:postgresql://h/d?{query}")).unwrap();
            assert_eq!(url.authentication().provider, expected, "{query}");
        }
    }

    #[test]
    fn a_password_yields_to_the_key_but_not_to_a_drivers_spelling() {
        for (password, method, has_token) in [("p", "", false), ("", "", true), ("p", "aws-iam", true)] {
            let keys = [
                ("connection.url", "jdbc:mysql://h/d?wrapperPlugins=iam"),
                ("connection.password", password),
                ("connection.authentication", method),
                ("database.wrapperPlugins", "iam"),
                ("database.password", password),
                ("database.authentication", method),
            ];
            let config: Config = keys.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();

            assert_eq!(JdbcUrl::of_config(&config).unwrap().authentication().has_token(), has_token);
            assert_eq!(Authentication::of_source(&config).has_token(), has_token);
        }
    }

    #[test]
    fn a_token_rejects_whatever_weakens_tls() {
        for (name, value) in
            [("sslMode", "VERIFY_CA"), ("sslmode", "require"), ("socketFactory", "a.B")].into_iter().chain(WEAK_FLAGS)
        {
            let error = JdbcUrl::parse(&format!("jdbc:mysql://h/d?authentication=aws-iam&{name}={value}")).unwrap_err();
            assert!(error.contains(name), "{error}");
        }
    }
}
