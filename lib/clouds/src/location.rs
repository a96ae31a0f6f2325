//! Parses locations such as `gs://BUCKET/PATH`.

use crate::Cloud;
use levada_store::{Error, Result};

/// An object or a prefix in a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    /// The cloud that its scheme names.
    pub cloud: Cloud,
    /// The bucket, or on Azure the container.
    pub bucket: String,
    /// The storage account. Only a location on Azure has one.
    pub account: Option<AzureAccount>,
    /// What follows the bucket and its slash. It is not percent-decoded.
    pub path: String,
}

/// The storage account in a location.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AzureAccount {
    /// Such as `sales`.
    pub name: String,
    /// Such as `sales.dfs.core.windows.net`.
    pub host: String,
}

impl AzureAccount {
    /// The address of the account's Blob service, which also serves Data Lake Storage.
    pub fn blob_endpoint(&self) -> String {
        format!("https://{}", self.host.replacen(".dfs.", ".blob.", 1))
    }
}

impl Location {
    /// Parses a location of any cloud, also one whose backend this build lacks.
    ///
    /// An error does not repeat the text, which might hold a SAS or a password.
    pub fn parse(text: &str) -> Result<Self> {
        let Some((cloud, (_, rest))) = Cloud::of_location(text).zip(text.split_once("://")) else {
            let [s3, gcs, azure] = [Cloud::S3, Cloud::Gcs, Cloud::Azure].map(form);
            return Err(Error::config(format!("the location is not in object storage; use {s3}, {gcs} or {azure}")));
        };
        let invalid = || Error::config(format!("the location is not valid; use {}", form(cloud)));

        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let (bucket, account) = if cloud == Cloud::Azure {
            let (container, host) = authority.split_once('@').ok_or_else(invalid)?;
            (container, Some(account(host).ok_or_else(invalid)?))
        } else {
            (authority, None)
        };

        // The rules of S3-compatible stores vary, and those stores report a wrong name themselves.
        if bucket.is_empty() || (cloud != Cloud::S3 && !is_bucket_name(bucket)) {
            return Err(invalid());
        }

        // The path becomes part of object names and of table metadata, where every reader would see the SAS.
        if cloud == Cloud::Azure && has_sas(path) {
            return Err(Error::config(format!(
                "the location must not contain a SAS; use {}, and give the SAS with the credentials",
                form(cloud)
            )));
        }

        Ok(Self { cloud, bucket: bucket.to_owned(), account, path: path.to_owned() })
    }
}

/// Whether `name` is one segment of a URL that needs no escaping. Azure's root container is called `$root`.
pub(crate) fn is_bucket_name(name: &str) -> bool {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.$".contains(&byte));
    is_plain && !name.is_empty() && !name.starts_with('.')
}

pub(crate) fn is_account_name(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric())
}

fn has_sas(path: &str) -> bool {
    path.split_once('?').is_some_and(|(_, query)| query.split('&').any(|parameter| parameter.starts_with("sig=")))
}

fn account(host: &str) -> Option<AzureAccount> {
    let (name, _) = host.split_once('.')?;
    let is_host = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte));
    (is_host && is_account_name(name)).then(|| AzureAccount { name: name.to_owned(), host: host.to_owned() })
}

fn form(cloud: Cloud) -> &'static str {
    match cloud {
        Cloud::S3 => "s3://BUCKET/PATH",
        Cloud::Gcs => "gs://BUCKET/PATH",
        Cloud::Azure => "abfss://CONTAINER@ACCOUNT.dfs.core.windows.net/PATH",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_has_a_bucket_and_an_unchanged_path() {
        let parts = |text| Location::parse(text).map(|found| (found.cloud, found.bucket, found.path)).unwrap();

        assert_eq!(parts("s3a://b/x//y%20"), (Cloud::S3, "b".to_owned(), "x//y%20".to_owned()));
        assert_eq!(parts("gs://b"), (Cloud::Gcs, "b".to_owned(), String::new()));
        assert_eq!(parts("abfss://c@a.dfs.core.windows.net/x@y"), (Cloud::Azure, "c".to_owned(), "x@y".to_owned()));
    }

    #[test]
    fn data_lake_storage_is_reached_through_the_blob_service() {
        let account = Location::parse("abfss://c@sales.dfs.core.chinacloudapi.cn/").unwrap().account.unwrap();

        assert_eq!(account.name, "sales");
        assert_eq!(account.blob_endpoint(), "https://sales.blob.core.chinacloudapi.cn");
    }

    #[test]
    fn an_invalid_location_is_rejected_with_the_right_form() {
        for (text, form) in [
            ("gs:///secret", "gs://BUCKET"),
            ("gs://b?secret", "gs://BUCKET"),
            ("abfss://secret/x", "CONTAINER@ACCOUNT"),
            ("abfss://c@a.dfs.core.windows.net?sig=secret", "CONTAINER@ACCOUNT"),
            ("abfss://c@a.dfs.core.windows.net/tables?sp=rwdl&sig=secret", "must not contain a SAS"),
            ("wasbs://c@a.blob.core.windows.net/?sig=secret&sp=rwdl", "must not contain a SAS"),
            ("https://secret", "s3://BUCKET"),
        ] {
            let message = Location::parse(text).unwrap_err().to_string();
            assert!(message.contains(form), "{message}");
            assert!(!message.contains("secret"), "{message}");
        }
    }
}
