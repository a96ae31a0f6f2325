//! Authorization by ACLs, with the rules of Kafka's StandardAuthorizer.
//!
//! Super users and nodes may do everything. Otherwise a matching deny rejects the request, and then a matching allow
//! permits it. `allow.everyone.if.no.acl.found` decides for a resource that has no ACLs at all.
//!
//! This runs for every produce and fetch, so it allocates only to log a denial.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use levada_env::Instant;

use super::authorizer::{Authorizer, Operation, Resource, ResourceType};
use super::log_limit::LogLimit;
use super::principal::Principal;
use levada_broker_quorum::{AclBinding, AclSet, MetadataQuorum};

/// The `permission` code of a deny binding.
pub(crate) const DENY: i8 = 2;
/// The `permission` code of an allow binding.
pub(crate) const ALLOW: i8 = 3;
/// The `operation` code that matches all operations.
pub(super) const ALL: i8 = 2;

/// Maximum number of characters of a resource name that are logged, since the client chooses the name.
const LOGGED_NAME_LENGTH: usize = 255;

/// Authorizes against the ACLs in the newest metadata.
pub struct AclAuthorizer {
    quorum: Arc<dyn MetadataQuorum>,
    /// In the form `User:alice`.
    super_users: BTreeSet<String>,
    open_without_acls: bool,
    denials: LogLimit,
}

impl AclAuthorizer {
    /// Takes the values of `super.users` and `allow.everyone.if.no.acl.found`.
    pub fn new(quorum: Arc<dyn MetadataQuorum>, super_users: BTreeSet<String>, open_without_acls: bool) -> Self {
        Self { quorum, super_users, open_without_acls, denials: LogLimit::default() }
    }

    /// Logs at a limited rate for each user, operation and type of resource.
    #[cold]
    fn log_denial(&self, principal: &Principal, operation: Operation, resource: Resource<'_>) {
        let kind = format!("{principal} {operation:?} {:?}", resource.kind);
        let Some(suppressed) = self.denials.admit(kind, Instant::now()) else { return };
        let name: String = resource.name.chars().take(LOGGED_NAME_LENGTH).collect();
        let host = principal.host.map(|host| host.to_string());
        tracing::info!(%principal, host, ?operation, resource_type = ?resource.kind, resource = name, suppressed, "permission denied");
    }

    fn is_super(&self, principal: &Principal) -> bool {
        principal.is_node() || self.super_users.iter().any(|user| principal.is_named(user))
    }
}

impl Authorizer for AclAuthorizer {
    fn allows(&self, principal: &Principal, operation: Operation, resource: Resource<'_>) -> bool {
        let is_allowed = self.would_allow(principal, operation, resource);
        if !is_allowed {
            self.log_denial(principal, operation, resource);
        }
        is_allowed
    }

    fn would_allow(&self, principal: &Principal, operation: Operation, resource: Resource<'_>) -> bool {
        self.is_super(principal)
            || decide(self.quorum.image().acls(), principal, operation, resource).unwrap_or(self.open_without_acls)
    }

    fn allows_any(&self, principal: &Principal, operation: Operation, kind: ResourceType) -> bool {
        let is_allowed = self.is_super(principal)
            || decide_any(self.quorum.image().acls(), principal, operation, kind).unwrap_or(self.open_without_acls);
        if !is_allowed {
            self.log_denial(principal, operation, Resource { kind, name: "*" });
        }
        is_allowed
    }

    fn has_acls(&self) -> bool {
        true
    }
}

/// Whether the ACLs allow the operation, or `None` if no ACL matches the resource.
fn decide(acls: &AclSet, principal: &Principal, operation: Operation, resource: Resource<'_>) -> Option<bool> {
    let (mut any, mut allowed) = (false, false);
    for acl in acls.about(resource.kind as i8, resource.name) {
        any = true;
        if applies_to(principal, acl) {
            if acl.permission == DENY && denies(acl.operation, operation) {
                return Some(false);
            }
            allowed |= acl.permission == ALLOW && grants(acl.operation, operation);
        }
    }
    any.then_some(allowed)
}

/// Whether the principal may perform the operation on some resource of a type: there is an allow that no deny fully
/// covers.
fn decide_any(acls: &AclSet, principal: &Principal, operation: Operation, kind: ResourceType) -> Option<bool> {
    let mine = || acls.of_type(kind as i8).filter(|acl| applies_to(principal, acl));
    let denials = || mine().filter(|acl| acl.permission == DENY && denies(acl.operation, operation));
    if denials().any(|deny| !deny.is_prefix && deny.resource_name == "*") {
        return Some(false);
    }
    let covers = |deny: &AclBinding, allow: &AclBinding| {
        if deny.is_prefix {
            allow.resource_name.starts_with(&deny.resource_name) && allow.resource_name != "*"
        } else {
            !allow.is_prefix && deny.resource_name == allow.resource_name
        }
    };
    let mut allows = mine().filter(|acl| acl.permission == ALLOW && grants(acl.operation, operation));
    if allows.any(|allow| !denials().any(|deny| covers(deny, allow))) {
        return Some(true);
    }
    // Without a matching allow, only `allow.everyone.if.no.acl.found` can grant access.
    None
}

/// Whether an ACL matches the principal and its host.
fn applies_to(principal: &Principal, acl: &AclBinding) -> bool {
    let is_here = || {
        // An IPv6 address has several spellings, and listeners on all interfaces see IPv4 clients as IPv4-mapped IPv6
        // addresses.
        let named = acl.host.parse::<IpAddr>().ok().map(|host| host.to_canonical());
        named.is_some() && named == principal.host.map(|host| host.to_canonical())
    };
    (acl.principal == "User:*" || principal.is_named(&acl.principal)) && (acl.host == "*" || is_here())
}

/// Whether a deny for `given` covers `requested`. A deny implies no other operation.
fn denies(given: i8, requested: Operation) -> bool {
    given == ALL || given == requested as i8
}

/// Whether an allow for `given` covers `requested`. Read, Write, Delete and Alter imply Describe, and AlterConfigs
/// implies DescribeConfigs.
fn grants(given: i8, requested: Operation) -> bool {
    let implied: &[Operation] = match requested {
        Operation::Describe => &[Operation::Read, Operation::Write, Operation::Delete, Operation::Alter],
        Operation::DescribeConfigs => &[Operation::AlterConfigs],
        _ => &[],
    };
    denies(given, requested) || implied.iter().any(|operation| given == *operation as i8)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses lines such as `allow alice read topic ord*`.
    fn acls(lines: &[&str]) -> AclSet {
        let mut image = levada_broker_quorum::MetadataImage::default();
        for line in lines {
            let words: Vec<&str> = line.split(' ').collect();
            let [permission, user, operation, name] = words[..] else { panic!("{line}") };
            let operation = match operation {
                "all" => ALL,
                "read" => Operation::Read as i8,
                "write" => Operation::Write as i8,
                "describe" => Operation::Describe as i8,
                "alterconfigs" => Operation::AlterConfigs as i8,
                other => panic!("{other}"),
            };
            let (user, host) = user.split_once('@').unwrap_or((user, "*"));
            let is_prefix = name.len() > 1 && name.ends_with('*');
            let binding = AclBinding {
                resource_type: 2,
                resource_name: if is_prefix { name.trim_end_matches('*') } else { name }.to_owned(),
                is_prefix,
                principal: format!("User:{user}"),
                host: host.to_owned(),
                operation,
                permission: if permission == "allow" { ALLOW } else { DENY },
            };
            image = image.apply(&[levada_broker_quorum::MetadataRecord::Acl { binding }]);
        }
        image.acls().clone()
    }

    #[test]
    fn deny_wins_and_a_resource_without_acls_is_undecided() {
        let acls = acls(&[
            "allow alice read ord*",
            "deny alice read orders-secret",
            "allow * describe public",
            "allow bob@10.0.0.1 all *",
            "deny carl all *",
            "allow carl write orders",
        ]);
        let ask = |user: &Principal, operation, topic| decide(&acls, user, operation, Resource::topic(topic));
        let alice = Principal::user("alice");
        assert_eq!(ask(&alice, Operation::Read, "orders"), Some(true));
        assert_eq!(ask(&alice, Operation::Describe, "orders"), Some(true), "who reads may see");
        assert_eq!(ask(&alice, Operation::Write, "orders"), Some(false));
        assert_eq!(ask(&alice, Operation::Read, "orders-secret"), Some(false));
        assert_eq!(ask(&alice, Operation::Describe, "orders-secret"), Some(true), "a deny implies nothing");
        assert_eq!(ask(&Principal::user("dora"), Operation::Describe, "public"), Some(true));
        let bob = Principal::user("bob");
        assert_eq!(ask(&bob, Operation::Write, "x"), Some(false));
        for (host, allowed) in [("10.0.0.1", true), ("::ffff:10.0.0.1", true), ("10.0.0.2", false)] {
            let there = bob.clone().at_host(host.parse().unwrap());
            assert_eq!(ask(&there, Operation::Write, "x"), Some(allowed), "{host}");
        }
        assert_eq!(ask(&Principal::user("carl"), Operation::Write, "orders"), Some(false));
        assert_eq!(decide(&acls, &alice, Operation::Read, Resource::group("g")), None);
    }

    #[test]
    fn any_topic_is_one_that_no_deny_covers() {
        let ask =
            |lines: &[&str]| decide_any(&acls(lines), &Principal::user("a"), Operation::Write, ResourceType::Topic);
        assert_eq!(ask(&["allow a write t"]), Some(true));
        assert_eq!(ask(&["allow a write t", "deny a write t"]), None);
        assert_eq!(ask(&["allow a write t", "deny * write *"]), Some(false));
        assert_eq!(ask(&["allow a write order*", "deny a all ord*"]), None);
        assert_eq!(ask(&["allow a write ord*", "deny a all order*"]), Some(true));
        assert_eq!(ask(&["allow b write t"]), None);
    }
}
