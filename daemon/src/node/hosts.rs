//! Which `Host` names a REST listener accepts.

use super::address::RestAddress;
use crate::config::{Settings, keys};
use levada_rest::{Admission, AllowedHosts, auth::RestUsers};
use std::sync::Arc;

/// Decides which requests a listener admits. Without `rest.allowed.hosts`, only a loopback listener without
/// authentication checks host names. The valid names of other listeners, such as Compose and Kubernetes service names,
/// are unknown to the node.
pub(super) fn admission(settings: &Settings, address: &RestAddress, users: Option<&Arc<RestUsers>>) -> Admission {
    let mut names = settings.get(keys::worker::REST_ALLOWED_HOSTS);
    let is_checked = !names.is_empty() || (users.is_none() && address.socket.ip().is_loopback());
    let hosts = if is_checked && !names.iter().any(|name| name == "*") {
        names.push(address.host.clone());
        names.extend(settings.get(keys::worker::REST_ADVERTISED_HOST_NAME).map(str::to_owned));
        AllowedHosts::Only(names)
    } else {
        AllowedHosts::Any
    };
    Admission { users: users.cloned(), hosts }
}
