//! Manifests, which list files, and manifest lists, which list the manifests of a snapshot.

mod avro;
mod entries;
mod list;
mod store;

pub(crate) use entries::{Entry, ManifestWriter, Status};
pub(crate) use list::{Manifest, assign_row_ids, encode_list};
pub(crate) use store::{ManifestCache, ManifestStore};
