//! Finds credentials for Azure, and obtains tokens from Microsoft Entra ID.

use crate::{
    AzureCredentials, Token,
    backend::{Credential, TokenClient, query, read_secret_file, variable},
    check_account_key,
    connection_string::ConnectionString,
};
use levada_store::{Error, ErrorKind, Result, Watch, allows_instance_metadata};
use std::sync::Arc;

const STORAGE: &str = "https://storage.azure.com/";

/// What the environment offers.
#[derive(Debug)]
enum Ambient {
    Given(AzureCredentials),
    /// Kubernetes keeps a token in a file, which Entra ID accepts in place of a secret.
    WorkloadIdentity {
        token_endpoint: String,
        client_id: String,
        token_file: String,
    },
    Nothing,
}

pub(super) fn load(
    source: &AzureCredentials,
    account: &str,
    tokens: &TokenClient,
    watch: &Watch<'_>,
) -> Result<Credential> {
    let found = match source {
        AzureCredentials::Default => ambient(account, variable)?,
        given => Ambient::Given(given.clone()),
    };
    obtain(found, STORAGE, &format!("the Azure storage account {account}"), tokens, watch)
}

/// A token of the node's own identity for `resource`.
pub(crate) fn load_identity(resource: &str, tokens: &TokenClient, watch: &Watch<'_>) -> Result<Credential> {
    obtain(application(variable), resource, resource, tokens, watch)
}

/// Whether the environment has a key or a SAS for `account`, which is used instead of the node's identity.
pub(crate) fn has_ambient_key(account: &str) -> bool {
    matches!(ambient(account, variable), Ok(Ambient::Given(AzureCredentials::AccountKey(_) | AzureCredentials::Sas(_))))
}

/// `subject` names the resource in an error.
fn obtain(
    found: Ambient,
    resource: &str,
    subject: &str,
    tokens: &TokenClient,
    watch: &Watch<'_>,
) -> Result<Credential> {
    let scope = format!("{}/.default", resource.trim_end_matches('/'));
    let redeem = |endpoint: &str, client_id: &str, proof: &[(&str, &str)]| {
        let grant = [("grant_type", "client_credentials"), ("client_id", client_id), ("scope", &scope)];
        tokens.redeem(watch, &version_2(endpoint), &[&grant[..], proof].concat()).map(Credential::Bearer)
    };

    match found {
        Ambient::Given(AzureCredentials::Anonymous) => Ok(Credential::Anonymous),
        Ambient::Given(AzureCredentials::AccountKey(key)) => {
            check_account_key(&key).map(|()| Credential::AccountKey(key))
        }
        Ambient::Given(AzureCredentials::Sas(issuer)) => issuer.issue().map(Credential::Sas),
        Ambient::Given(AzureCredentials::ClientSecret { token_endpoint, client_id, client_secret }) => {
            redeem(&token_endpoint, &client_id, &[("client_secret", client_secret.reveal())])
        }
        Ambient::WorkloadIdentity { token_endpoint, client_id, token_file } => {
            let assertion = read_secret_file(&token_file)?;
            let proof = [
                ("client_assertion_type", "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"),
                ("client_assertion", assertion.trim()),
            ];
            redeem(&token_endpoint, &client_id, &proof)
        }
        Ambient::Nothing if allows_instance_metadata() => {
            managed_identity(resource, tokens, watch).map(Credential::Bearer)
        }
        Ambient::Nothing | Ambient::Given(AzureCredentials::Default) => {
            Err(Error::new(ErrorKind::MissingCredentials, format!("no credentials for {subject} were found")))
        }
    }
}

/// Never returns [`AzureCredentials::Default`]. Keys and signatures that are meant for another account are skipped.
fn ambient(account: &str, variable: impl Fn(&str) -> Option<String>) -> Result<Ambient> {
    if let Some(text) = variable("AZURE_STORAGE_CONNECTION_STRING") {
        let unusable = |cause| Error::credential_provider(format!("AZURE_STORAGE_CONNECTION_STRING: {cause}"), false);
        let parsed = ConnectionString::parse(&text).map_err(unusable)?;
        if parsed.account == account && !matches!(parsed.credentials, AzureCredentials::Default) {
            return Ok(Ambient::Given(parsed.credentials));
        }
    }

    if variable("AZURE_STORAGE_ACCOUNT").is_none_or(|named| named == account) {
        if let Some(key) = variable("AZURE_STORAGE_KEY").or_else(|| variable("AZURE_STORAGE_ACCOUNT_KEY")) {
            return Ok(Ambient::Given(AzureCredentials::AccountKey(key.into())));
        }
        if let Some(sas) = variable("AZURE_STORAGE_SAS_TOKEN") {
            return Ok(Ambient::Given(AzureCredentials::Sas(Arc::new(Token { value: sas.into(), expiry: None }))));
        }
    }

    Ok(application(variable))
}

/// The application in Entra ID that the environment names.
fn application(variable: impl Fn(&str) -> Option<String>) -> Ambient {
    let Some((tenant, client_id)) = variable("AZURE_TENANT_ID").zip(variable("AZURE_CLIENT_ID")) else {
        return Ambient::Nothing;
    };
    let authority = variable("AZURE_AUTHORITY_HOST").unwrap_or_else(|| "login.microsoftonline.com".to_owned());
    let scheme = if authority.contains("://") { "" } else { "https://" };
    let token_endpoint = format!("{scheme}{}/{tenant}/oauth2/v2.0/token", authority.trim_end_matches('/'));

    match (variable("AZURE_CLIENT_SECRET"), variable("AZURE_FEDERATED_TOKEN_FILE")) {
        (Some(secret), _) => {
            Ambient::Given(AzureCredentials::ClientSecret { token_endpoint, client_id, client_secret: secret.into() })
        }
        (None, Some(token_file)) => Ambient::WorkloadIdentity { token_endpoint, client_id, token_file },
        (None, None) => Ambient::Nothing,
    }
}

/// Version 1 of a tenant's endpoint, which Hadoop's and Confluent's configurations have, takes other fields.
fn version_2(endpoint: &str) -> String {
    match endpoint.trim_end_matches('/').strip_suffix("/oauth2/token") {
        Some(tenant) => format!("{tenant}/oauth2/v2.0/token"),
        None => endpoint.to_owned(),
    }
}

fn managed_identity(resource: &str, tokens: &TokenClient, watch: &Watch<'_>) -> Result<Token> {
    let client_id = variable("AZURE_CLIENT_ID").unwrap_or_default();
    let query = |version| query(&[("api-version", version), ("resource", resource), ("client_id", &client_id)]);

    // App Service and Container Apps have a service of their own.
    if let Some((endpoint, secret)) = variable("IDENTITY_ENDPOINT").zip(variable("IDENTITY_HEADER")) {
        return tokens.ask_metadata(
            watch,
            &format!("{endpoint}?{}", query("2019-08-01")),
            ("x-identity-header", &secret),
        );
    }

    let host = variable("AZURE_POD_IDENTITY_AUTHORITY_HOST").unwrap_or_else(|| "http://169.254.169.254".to_owned());
    let url = format!("{}/metadata/identity/oauth2/token?{}", host.trim_end_matches('/'), query("2018-02-01"));
    tokens.ask_metadata(watch, &url, ("metadata", "true"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(variables: &[(&str, &str)]) -> Ambient {
        let variable =
            |name: &str| variables.iter().find(|(given, _)| *given == name).map(|(_, value)| (*value).to_owned());
        ambient("sales", variable).unwrap()
    }

    #[test]
    fn keys_of_another_account_are_not_used() {
        let own = found(&[("AZURE_STORAGE_CONNECTION_STRING", "AccountName=sales;AccountKey=YQ==")]);
        assert!(matches!(own, Ambient::Given(AzureCredentials::AccountKey(_))));

        let other = found(&[
            ("AZURE_STORAGE_CONNECTION_STRING", "AccountName=logs;AccountKey=YQ=="),
            ("AZURE_STORAGE_ACCOUNT", "logs"),
            ("AZURE_STORAGE_SAS_TOKEN", "sig=1"),
        ]);
        assert!(matches!(other, Ambient::Nothing));
    }

    #[test]
    fn a_connection_string_without_credentials_leaves_the_choice_to_other_variables() {
        let identity = found(&[
            ("AZURE_STORAGE_CONNECTION_STRING", "AccountName=sales"),
            ("AZURE_TENANT_ID", "t"),
            ("AZURE_CLIENT_ID", "c"),
            ("AZURE_AUTHORITY_HOST", "https://login.example/"),
            ("AZURE_FEDERATED_TOKEN_FILE", "token"),
        ]);

        let Ambient::WorkloadIdentity { token_endpoint, .. } = identity else { panic!("{identity:?}") };
        assert_eq!(token_endpoint, "https://login.example/t/oauth2/v2.0/token");
    }
}
