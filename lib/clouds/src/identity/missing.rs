//! Says how to give the node an identity. The stores' own messages name keys that other services lack.

use crate::Cloud;
use levada_store::{Error, ErrorKind};

pub(super) fn explain(error: Error, cloud: Cloud) -> Error {
    if error.kind() != ErrorKind::MissingCredentials {
        return error;
    }

    let (name, variables) = match cloud {
        Cloud::S3 => ("AWS", "AWS_PROFILE, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY,"),
        Cloud::Gcs => ("Google", "GOOGLE_APPLICATION_CREDENTIALS"),
        Cloud::Azure => ("Entra", "AZURE_TENANT_ID, AZURE_CLIENT_ID and AZURE_CLIENT_SECRET"),
    };
    let message = format!(
        "the node has no {name} credentials; set {variables} in its environment, or set worker.cloud.instance.metadata=true \
         to use the machine's identity"
    );
    Error::new(ErrorKind::MissingCredentials, message)
}
