//! The properties of Java's `ADLSFileIO`. Pure.

use super::{error::StorageError, network, properties::PropertyReader};
use levada_clouds::{
    AzureAccount, AzureCredentials, AzureOptions, IssueToken, Location, Network, Token, check_account_key,
    check_endpoint,
};
use levada_connector_api::config::Secret;
use std::{collections::BTreeMap, sync::Arc, time::SystemTime};

const SAS: &str = "adls.sas-token";
const CONNECTION: &str = "adls.connection-string";
const ACCOUNT_NAME: &str = "adls.auth.shared-key.account.name";
const ACCOUNT_KEY: &str = "adls.auth.shared-key.account.key";
/// The beginnings of the properties that give the connector credentials of its own.
pub(super) const CREDENTIALS: [&str; 2] = [SAS, ACCOUNT_KEY];

/// Only Microsoft operates hosts in these domains.
const AZURE_DOMAINS: [&str; 3] = ["core.windows.net", "core.usgovcloudapi.net", "core.chinacloudapi.cn"];

/// The values of a property by what follows its name: a dot and an account's host or name, or nothing.
#[derive(Clone, Debug)]
struct ByAccount<T>(BTreeMap<String, T>);

impl<T> Default for ByAccount<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T> ByAccount<T> {
    /// `parse` gets what follows the name, and the value.
    fn read(
        reader: &mut PropertyReader<'_>,
        name: &str,
        parse: impl Fn(&mut PropertyReader<'_>, &str, Secret) -> T,
    ) -> Self {
        let named = reader.prefixed(&format!("{name}.")).into_iter().map(|(account, _)| format!(".{account}"));
        let mut values = BTreeMap::new();

        for suffix in named.chain([String::new()]) {
            if let Some(value) = reader.secret(&format!("{name}{suffix}")) {
                let value = parse(reader, &suffix, value);
                values.insert(suffix, value);
            }
        }
        Self(values)
    }

    fn of_host(&self, account: &AzureAccount) -> Option<&T> {
        self.0.get(&format!(".{}", account.host))
    }

    fn get(&self, account: &AzureAccount) -> Option<&T> {
        self.of_host(account).or_else(|| self.0.get(&format!(".{}", account.name))).or_else(|| self.0.get(""))
    }
}

/// The settings that a catalog may also return.
#[derive(Clone, Debug, Default)]
pub(super) struct AzureSettings {
    signatures: ByAccount<Token>,
    /// URLs of Blob services, as Java takes them, or connection strings.
    connections: ByAccount<Secret>,
    /// An account's name and its key.
    shared_key: Option<(String, Secret)>,
}

impl AzureSettings {
    /// A signature without a stated expiry gets `default_expiry`.
    pub(super) fn read(reader: &mut PropertyReader<'_>, default_expiry: Option<SystemTime>) -> Self {
        let signatures = ByAccount::read(reader, SAS, |reader, suffix, value| {
            let expiry = reader.time(&format!("{SAS}-expires-at-ms{suffix}")).or(default_expiry);
            Token { value, expiry }
        });
        let connections = ByAccount::read(reader, CONNECTION, |reader, suffix, value| {
            if let Err(error) = check_connection(&value) {
                reader.reject_secret(&format!("{CONNECTION}{suffix}"), &error.to_string());
            }
            value
        });
        Self { signatures, connections, shared_key: shared_key(reader) }
    }

    /// The shared access signature for an account.
    pub(super) fn signature(&self, account: &AzureAccount) -> Option<&Token> {
        self.signatures.get(account)
    }

    fn key(&self, account: &AzureAccount) -> Option<Secret> {
        self.shared_key.as_ref().filter(|(name, _)| *name == account.name).map(|(_, key)| key.clone())
    }
}

fn is_url(connection: &Secret) -> bool {
    connection.reveal().starts_with("http")
}

fn check_connection(connection: &Secret) -> levada_store::Result<()> {
    if is_url(connection) {
        return check_endpoint(connection.reveal());
    }
    AzureOptions::from_connection_string(connection, String::new(), network::direct()).map(drop)
}

fn shared_key(reader: &mut PropertyReader<'_>) -> Option<(String, Secret)> {
    match (reader.owned(ACCOUNT_NAME), reader.secret(ACCOUNT_KEY)) {
        (Some(name), Some(key)) => match check_account_key(&key) {
            Ok(()) => return Some((name, key)),
            Err(error) => reader.reject_secret(ACCOUNT_KEY, &error.to_string()),
        },
        (Some(_), None) => reader.require(ACCOUNT_KEY, &format!("set it together with {ACCOUNT_NAME}")),
        (None, Some(_)) => reader.require(ACCOUNT_NAME, &format!("set it together with {ACCOUNT_KEY}")),
        (None, None) => {}
    }
    None
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Authentication {
    /// The catalog's signatures, which are renewed.
    Vended,
    Signature(Secret),
    Key(Secret),
    /// The credentials of the connection string, or else those of the environment.
    Implied,
}

/// The service that has a container, and the credentials that it gets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AzureConnection {
    account: AzureAccount,
    connection: Option<Secret>,
    authentication: Authentication,
}

impl AzureConnection {
    pub(super) fn is_vended(&self) -> bool {
        self.authentication == Authentication::Vended
    }
}

/// The connector's own settings.
#[derive(Clone, Debug)]
pub(super) struct OwnAzure {
    settings: AzureSettings,
    /// The account in the connector's own `warehouse`.
    warehouse: Option<AzureAccount>,
    network: Network,
}

impl OwnAzure {
    pub(super) fn read(reader: &mut PropertyReader<'_>) -> Self {
        Self {
            settings: AzureSettings::read(reader, None),
            warehouse: reader.text("warehouse").and_then(|location| Location::parse(location).ok()?.account),
            network: network::read(reader, "adls", "iceberg.catalog.adls.ssl.truststore.location"),
        }
    }

    /// Selects the service, given what the catalog has returned. The connector's credentials go only to its own
    /// service, although the catalog chooses the host in a table's location.
    pub(super) fn connection(
        &self,
        granted: &AzureSettings,
        account: &AzureAccount,
    ) -> Result<AzureConnection, StorageError> {
        let own = &self.settings;
        let own_connection = own.connections.get(account).cloned();
        let granted_connection = granted.connections.get(account).cloned();

        let vended = granted.signature(account).map(|_| Authentication::Vended);
        if let Some(authentication) = vended.or_else(|| granted.key(account).map(Authentication::Key)) {
            let connection = granted_connection.or(own_connection);
            return Ok(AzureConnection { account: account.clone(), connection, authentication });
        }

        if own_connection.is_none() && (granted_connection.is_some() || !self.trusts(account)) {
            let host = &account.host;
            return Err(StorageError::Config(format!(
                "the catalog names another store for {host} than Azure's, and returns no credentials for it; if the \
                 connector's credentials are meant for that store, set iceberg.catalog.{CONNECTION}.{host} to its URL"
            )));
        }

        let signature = own.signature(account).map(|token| Authentication::Signature(token.value.clone()));
        let authentication = signature.or_else(|| own.key(account).map(Authentication::Key));
        Ok(AzureConnection {
            account: account.clone(),
            connection: own_connection,
            authentication: authentication.unwrap_or(Authentication::Implied),
        })
    }

    /// Whether the account's host is Microsoft's, or one that the connector's own properties name.
    fn trusts(&self, account: &AzureAccount) -> bool {
        let domain = account.host.splitn(3, '.').nth(2).unwrap_or_default();
        AZURE_DOMAINS.contains(&domain)
            || self.warehouse.as_ref() == Some(account)
            || self.settings.signatures.of_host(account).is_some()
    }

    /// `vended` issues the catalog's signatures.
    pub(super) fn options(
        &self,
        connection: &AzureConnection,
        container: &str,
        vended: Arc<dyn IssueToken>,
    ) -> Result<AzureOptions, StorageError> {
        let AzureConnection { account, connection, authentication } = connection;
        let network = self.network.clone();

        let mut options = match connection {
            Some(text) if !is_url(text) => AzureOptions::from_connection_string(text, container.to_owned(), network)
                .map_err(|error| StorageError::Config(format!("iceberg.catalog.{CONNECTION}: {error}")))?,
            url => AzureOptions {
                endpoint: Some(url.as_ref().map_or_else(|| account.blob_endpoint(), |url| url.reveal().to_owned())),
                ..AzureOptions::new(account.name.clone(), container.to_owned(), AzureCredentials::Default, network)
            },
        };
        if options.account != account.name {
            return Err(StorageError::Config(format!(
                "iceberg.catalog.{CONNECTION} is that of account {}, but the location is in account {}",
                options.account, account.name
            )));
        }

        options.credentials = match authentication.clone() {
            Authentication::Vended => AzureCredentials::Sas(vended),
            Authentication::Signature(value) => AzureCredentials::Sas(Arc::new(Token { value, expiry: None })),
            Authentication::Key(key) => AzureCredentials::AccountKey(key),
            Authentication::Implied => options.credentials,
        };
        Ok(options)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::Properties;

    const AZURE: &str = "a.dfs.core.windows.net";

    /// The endpoint and the authentication for a location on `host`.
    fn chosen(own: &str, granted: &str, host: &str) -> Option<(String, Authentication)> {
        let own = OwnAzure::read(&mut PropertyReader::new(&Properties::of(own)));
        let granted = AzureSettings::read(&mut PropertyReader::new(&Properties::of(granted)), None);
        let account = Location::parse(&format!("abfss://c@{host}/t")).unwrap().account.unwrap();

        let connection = own.connection(&granted, &account).ok()?;
        let unused = Arc::new(Token { value: Secret::default(), expiry: None });
        let options = own.options(&connection, "c", unused).ok()?;
        Some((options.endpoint.unwrap(), connection.authentication))
    }

    #[test]
    fn the_connectors_credentials_go_only_to_its_own_service() {
        let implied = |url: &str| Some((url.to_owned(), Authentication::Implied));
        let other = "adls.connection-string.a=http://other.invalid";

        assert_eq!(chosen("", "", AZURE), implied("https://a.blob.core.windows.net"));
        assert_eq!(chosen("", "", "a.dfs.other.invalid"), None);
        assert_eq!(chosen("", "", "a.dfs.core.windows.net.other.invalid"), None);
        assert_eq!(chosen("", other, AZURE), None);
        assert_eq!(chosen("adls.connection-string=http://own.invalid", other, AZURE), implied("http://own.invalid"));
        assert_eq!(
            chosen("warehouse=abfss://c@a.dfs.own.invalid/w", "", "a.dfs.own.invalid"),
            implied("https://a.blob.own.invalid")
        );
        assert_eq!(
            chosen("", &format!("{other} adls.sas-token.{AZURE}=s"), AZURE),
            Some(("http://other.invalid".to_owned(), Authentication::Vended))
        );
    }

    #[test]
    fn credentials_of_another_account_are_not_used() {
        let key = "adls.auth.shared-key.account.name=b adls.auth.shared-key.account.key=a2V5 adls.sas-token.b=s";

        assert_eq!(chosen(key, "", AZURE).unwrap().1, Authentication::Implied);
        assert_eq!(chosen("adls.connection-string=AccountName=b;AccountKey=a2V5", "", AZURE), None);
    }
}
