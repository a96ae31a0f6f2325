//! Stores the columns of `preset=json` in the bucket.

use super::{attempts::UntilStop, object::BucketClient};
use crate::{config::StoreSettings, doctor};
use levada_connector_api::{Bytes, ConnectorError, Result};
use levada_connector_file_sink::sink::{ColumnStore, MAX_COLUMNS_BYTES};
use levada_store::{Error, ErrorKind, Permission};

impl ColumnStore for BucketClient {
    fn read_columns(&self, name: &str) -> Result<Option<Vec<u8>>> {
        match self.client.read(&UntilStop(&self.stop), name, 0..MAX_COLUMNS_BYTES) {
            Ok(content) => Ok(Some(content.to_vec())),
            Err(error) if error.found_nothing() => Ok(None),
            Err(error) => Err(failed(&self.store, error)),
        }
    }

    fn create_columns(&self, name: &str, content: &[u8]) -> Result<()> {
        let content = Bytes::copy_from_slice(content);
        let put = |only_new| self.client.put(&UntilStop(&self.stop), name, &content, &[], &self.own_options(only_new));

        let created = match put(true) {
            Err(error) if error.kind() == ErrorKind::Exists => Ok(()),
            // The caller has just found no such object.
            Err(error) if error.kind() == ErrorKind::Unsupported => put(false),
            other => other,
        };
        created.map_err(|error| failed(&self.store, error))
    }
}

fn failed(store: &StoreSettings, error: Error) -> ConnectorError {
    if error.is_transient() {
        return ConnectorError::retriable(doctor::with_fix(store, &error));
    }
    if matches!(error.kind(), ErrorKind::Denied(_)) {
        let permission = store.options.cloud().permission_name(Permission::List);
        let message = format!(
            "{error}. preset=json keeps each topic's columns in the bucket, and also needs {permission} to learn that \
             a topic has none yet"
        );
        return ConnectorError { message, ..error.into() };
    }
    doctor::explained(store, error)
}
