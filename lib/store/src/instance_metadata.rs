//! Whether backends may take credentials from a cloud's metadata service.

use levada_connector_api::NodeSettings;
use std::sync::atomic::{AtomicBool, Ordering};

static ALLOWED: AtomicBool = AtomicBool::new(false);

/// Lets clients without other credentials contact their cloud's metadata service. That is off by default: outside of
/// that cloud, anyone may be at its address.
pub fn use_instance_metadata(allowed: bool) {
    ALLOWED.store(allowed, Ordering::Relaxed);
}

/// Whether the operator has opted in. In a library or a plugin process, that arrives with the node's settings.
pub fn allows_instance_metadata() -> bool {
    ALLOWED.load(Ordering::Relaxed) || NodeSettings::installed().is_some_and(|node| node.allows_instance_metadata)
}
