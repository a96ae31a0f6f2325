//! Opens the bucket that the node's settings name.

use super::{adapter::StoreAdapter, azure, gcs, s3};
use crate::{
    config::{Settings, allows_instance_metadata},
    node::NodeError,
};
use levada_clouds::{Cloud, Options};

/// The broker's view of a prefix of the bucket at `url`. It sends no request.
pub(in crate::node) fn open(settings: &Settings, url: &str, prefix: String) -> Result<StoreAdapter, NodeError> {
    let name = url.split_once("://").map_or(url, |(_, name)| name).to_owned();
    let (options, hints) = match Cloud::of_location(url) {
        Some(Cloud::Gcs) => (Options::Gcs(gcs::options(settings, name)?), &gcs::HINTS),
        Some(Cloud::Azure) => (Options::Azure(azure::options(settings, url, name)?), &azure::HINTS),
        Some(Cloud::S3) | None => (Options::S3(s3::options(settings, name)?), &s3::HINTS),
    };
    let cloud = options.cloud();

    levada_store::use_instance_metadata(allows_instance_metadata(settings));
    let store = levada_clouds::open_for_node(options)
        .map_err(|error| NodeError::Config(format!("node.tiered.storage: {error}")))?;
    Ok(StoreAdapter::new(store, cloud, prefix, hints))
}
