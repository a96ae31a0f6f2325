//! Decides with which settings and credentials a location's bucket is opened. Pure.

use super::{
    azure_settings::{self, AzureConnection, OwnAzure},
    error::StorageError,
    gcs_settings::{self, GcsConnection, OwnGcs},
    properties::PropertyReader,
    s3_settings::{OwnS3, S3Connection, credential_source},
    vended::{Grants, Issuer, Scope},
};
use levada_clouds::{Cloud, Location, Options};
use levada_s3::CredentialSource;
use std::sync::Arc;

/// The settings that only the connector's own properties may have. A catalog must not choose where the connector's
/// credentials go, whom it trusts, or which local file it reads.
#[derive(Clone, Debug)]
pub(crate) struct OwnAccess {
    s3: OwnS3,
    gcs: OwnGcs,
    azure: OwnAzure,
}

/// A store and its credentials. Locations in one bucket share a client if this and their scope are equal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Connection {
    S3 { store: S3Connection, is_vended: bool },
    Gcs(GcsConnection),
    Azure(AzureConnection),
}

impl Connection {
    /// Whether the credentials are those that the catalog has issued for one table.
    pub(super) fn is_vended(&self) -> bool {
        match self {
            Self::S3 { is_vended, .. } => *is_vended,
            Self::Gcs(connection) => connection.is_vended,
            Self::Azure(connection) => connection.is_vended(),
        }
    }
}

impl OwnAccess {
    pub(crate) fn read(reader: &mut PropertyReader<'_>) -> Self {
        Self { s3: OwnS3::read(reader), gcs: OwnGcs::read(reader), azure: OwnAzure::read(reader) }
    }

    /// Whether the connector's properties have credentials for any cloud.
    pub(crate) fn has_credentials(reader: &mut PropertyReader<'_>) -> bool {
        let mut names = ["s3.access-key-id", "client.assume-role.arn"].into_iter().chain(gcs_settings::CREDENTIALS);
        names.any(|name| reader.text(name).is_some())
            || azure_settings::CREDENTIALS.iter().any(|prefix| reader.has_prefixed(prefix))
    }

    /// The connection for a location in `scope`. Fails if the connector's credentials are not meant for its store.
    pub(super) fn connection(&self, location: &Location, scope: &Scope) -> Result<Connection, StorageError> {
        if let Some(account) = &location.account {
            return self.azure.connection(&scope.azure, account).map(Connection::Azure);
        }
        if location.cloud == Cloud::Gcs {
            return self.gcs.connection(&scope.gcs).map(Connection::Gcs);
        }

        scope.denial.clone().map_or(Ok(()), Err)?;
        Ok(Connection::S3 { store: scope.settings.connection.clone(), is_vended: scope.is_vended })
    }

    /// The client's settings for a location in `scope`, which is one of the table's `grants`.
    pub(super) fn options(
        &self,
        location: &Location,
        scope: &Scope,
        grants: &Arc<Grants>,
    ) -> Result<Options, StorageError> {
        let bucket = &location.bucket;
        let issuer = Arc::new(Issuer::new(Arc::clone(grants), location, scope.prefix.clone()));

        Ok(match self.connection(location, scope)? {
            Connection::S3 { store, is_vended: true } => {
                let options = self.s3.options(store, bucket, CredentialSource::Issued(issuer));
                Options::S3(levada_s3::Options { role: None, ..options })
            }
            Connection::S3 { store, .. } => {
                Options::S3(self.s3.options(store, bucket, credential_source(scope.settings.keys.clone())))
            }
            Connection::Gcs(connection) => Options::Gcs(self.gcs.options(&connection, bucket, issuer)),
            Connection::Azure(connection) => Options::Azure(self.azure.options(&connection, bucket, issuer)?),
        })
    }

    /// An object's name with its store, as other connectors write it. `None` for a local file.
    pub(crate) fn whole_name(&self, location: &str, grants: &Arc<Grants>) -> Option<String> {
        let parsed = Location::parse(location).ok()?;
        let options = self.options(&parsed, grants.latest().ok()?.scope(parsed.cloud, location), grants).ok()?;
        Some(format!("{}/{}", options.root(), parsed.path))
    }
}
