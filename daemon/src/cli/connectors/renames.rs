//! Whether a new CDC source may be a deleted one under another name. Pure.
//!
//! A value that was sent in clear cannot be taken back (invariant 16), so whatever is unknown counts as equal.

use levada_connect::profile_summary::ProfileSummary;
use std::net::IpAddr;

pub(super) fn is_cdc_source(profile: &ProfileSummary) -> bool {
    profile.cdc_prefix.is_some() || profile.database.is_some()
}

/// Whether `new` writes the topics of `old`, or may read its database.
pub(super) fn may_replace(new: &ProfileSummary, old: &ProfileSummary) -> bool {
    if new.cdc_prefix.is_some() && new.cdc_prefix == old.cdc_prefix {
        return true;
    }
    let Some((new, old)) = new.database.as_ref().zip(old.database.as_ref()) else { return false };

    let names = new.name.as_deref().and_then(known).zip(old.name.as_deref().and_then(known));
    let has_name = names.is_none_or(|(new, old)| new == old);
    let has_port = new.port.zip(old.port).is_none_or(|(new, old)| new == old);
    let has_host = known(&new.host)
        .zip(known(&old.host))
        .is_none_or(|(new, old)| new.split(',').any(|new| old.split(',').any(|old| may_be_one_host(new, old))));
    has_name && has_port && has_host
}

/// `None` if a config provider supplies a part of the value.
fn known(value: &str) -> Option<&str> {
    (!value.contains("${")).then_some(value)
}

/// Names are not resolved, because the node may have another DNS than this machine.
fn may_be_one_host(first: &str, second: &str) -> bool {
    let [first, second] = [first, second].map(|host| host.trim_matches([' ', '[', ']', '.']).to_ascii_lowercase());

    match (ip_address(&first), ip_address(&second)) {
        (Some(first), Some(second)) => first == second || (first.is_loopback() && second.is_loopback()),
        // A search domain may complete the shorter name.
        (None, None) => first.split('.').zip(second.split('.')).all(|(first, second)| first == second),
        _ => true,
    }
}

fn ip_address(host: &str) -> Option<IpAddr> {
    if host == "localhost" { Some([127, 0, 0, 1].into()) } else { host.parse().ok() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levada_connector_api::CapturedDatabase;

    fn source(prefix: &str, host: &str, port: Option<u16>, name: &str) -> ProfileSummary {
        let database = Some(CapturedDatabase::new(host, port, Some(name)));
        ProfileSummary { cdc_prefix: Some(prefix.to_owned()), database, ..ProfileSummary::default() }
    }

    #[test]
    fn spellings_of_one_host_match_and_other_hosts_do_not() {
        for (old, new, expected) in [
            ("localhost", "[::1]", true),
            ("db", "DB.internal.", true),
            ("db", "10.0.0.1", true),
            ("db", "standby, db", true),
            ("db", "${env:HOST}", true),
            ("db.eu", "db.us", false),
            ("10.0.0.1", "10.0.0.2", false),
        ] {
            let found = may_replace(&source("a", new, None, "shop"), &source("b", old, Some(5432), "shop"));
            assert_eq!(found, expected, "{old} {new}");
        }
    }

    #[test]
    fn another_database_matches_only_with_the_same_topics() {
        let old = source("a", "db", Some(5432), "shop");

        assert!(!may_replace(&source("b", "db", Some(5433), "shop"), &old));
        assert!(!may_replace(&source("b", "db", Some(5432), "staff"), &old));
        assert!(may_replace(&source("a", "proxy", Some(6432), "pool"), &old));
    }
}
