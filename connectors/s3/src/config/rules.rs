//! Validators for single values.

use levada_connector_file_sink::sink::keys::rules::{one_of, simple};
use levada_s3::CustomerKey;

/// The simple name of a source's `format.class`. Confluent's formats for `mode=GENERIC` have a prefix.
pub(super) fn source_format_name(class: &str) -> &str {
    simple(class).trim_start_matches("CloudStorage")
}

/// Checks `format.class` of the source.
pub(crate) fn source_format(class: &str) -> Result<(), String> {
    one_of(
        source_format_name(class),
        &["JsonFormat", "AvroFormat", "ParquetFormat", "ByteArrayFormat", "StringFormat", "CsvFormat", "AutoFormat"],
    )
}

/// Checks `storage.class`.
pub(super) fn storage(class: &str) -> Result<(), String> {
    if simple(class) == "S3Storage" {
        return Ok(());
    }
    Err("use io.confluent.connect.s3.storage.S3Storage; the class of the objects is s3.storage.class".to_owned())
}

/// Checks `s3.sse.customer.key`.
pub(crate) fn customer_key(key: &str) -> Result<(), String> {
    if key.is_empty() || CustomerKey::parse(key).is_some() { Ok(()) } else { Err("use 32 bytes in base64".to_owned()) }
}

fn header_text(text: &str, what: &str) -> Result<(), String> {
    if text.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c)) { Ok(()) } else { Err(what.to_owned()) }
}

/// Checks `s3.acl.canned`.
pub(super) fn acl(name: &str) -> Result<(), String> {
    header_text(name, "use the name of a canned ACL, such as bucket-owner-full-control")
}

/// Checks `s3.storage.class`.
pub(crate) fn storage_class(name: &str) -> Result<(), String> {
    header_text(name, "use the name of a storage class, such as STANDARD_IA")
}

/// Checks `s3.object.tagging.key.value.pairs`.
pub(super) fn tags(pairs: &str) -> Result<(), String> {
    let pairs: Vec<_> = pairs.split(',').map(str::trim).filter(|pair| !pair.is_empty()).collect();
    if pairs.len() > 7 {
        return Err("S3 allows 10 tags for an object, of which 3 are startOffset, endOffset and recordCount".to_owned());
    }
    match pairs.iter().find(|pair| pair.split_once(':').is_none_or(|(key, _)| key.trim().is_empty())) {
        Some(pair) => Err(format!("{pair:?} is not key:value")),
        None => Ok(()),
    }
}

/// Checks the name of a bucket of Google Cloud Storage, or of a container.
pub(super) fn bucket(name: &str) -> Result<(), String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.$".contains(c);
    if name.chars().all(is_allowed) && name.contains(|c: char| c.is_ascii_alphanumeric()) {
        return Ok(());
    }
    Err("use only the name, without a scheme or a path".to_owned())
}

/// Checks the name of a storage account, which becomes part of a host name.
pub(super) fn account(name: &str) -> Result<(), String> {
    if !name.is_empty() && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit()) {
        return Ok(());
    }
    Err("use only the account's name, in lower-case letters and digits".to_owned())
}

/// Applies one of the backends' checks to a value that is not empty.
fn unless_empty(value: &str, check: impl FnOnce(&str) -> levada_store::Result<()>) -> Result<(), String> {
    if value.is_empty() {
        return Ok(());
    }
    check(value).map_err(|error| error.to_string())
}

/// Checks the address of Google Cloud Storage or Azure, or of a proxy or token service for them.
pub(super) fn endpoint(url: &str) -> Result<(), String> {
    unless_empty(url, levada_clouds::check_endpoint)
}

/// Checks `gcs.credentials.json`.
pub(super) fn gcs_json(json: &str) -> Result<(), String> {
    unless_empty(json, |json| levada_clouds::check_gcs_json(&json.to_owned().into()))
}

/// Checks the access key of a storage account.
pub(super) fn account_key(key: &str) -> Result<(), String> {
    unless_empty(key, |key| levada_clouds::check_account_key(&key.to_owned().into()))
}

/// Checks `gcs.storage.class`.
pub(super) fn gcs_storage_class(name: &str) -> Result<(), String> {
    header_text(name, "use the name of a storage class, such as NEARLINE")
}

/// Checks `gcs.object.content.encoding`.
pub(super) fn content_encoding(name: &str) -> Result<(), String> {
    header_text(name, "use the name of an encoding, such as gzip")
}

/// Checks `azblob.encryption.scope`.
pub(super) fn encryption_scope(name: &str) -> Result<(), String> {
    header_text(name, "use the name of an encryption scope")
}
