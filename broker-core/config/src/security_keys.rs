//! The broker's keys for authentication, encryption and authorization. They may also follow `listener.name.NAME.`: see
//! [`super::security`].

use super::key::{Allowed, KeyDef, KeyType, fixed};

const fn text(name: &'static str, default: Option<&'static str>, doc: &'static str) -> KeyDef {
    fixed(name, KeyType::String, default, Allowed::Any, doc)
}

const fn secret(name: &'static str, doc: &'static str) -> KeyDef {
    fixed(name, KeyType::Password, None, Allowed::Any, doc)
}

const fn millis(name: &'static str, default: &'static str, doc: &'static str) -> KeyDef {
    fixed(name, KeyType::Long, Some(default), Allowed::Range(0, i64::MAX), doc)
}

/// In alphabetical order.
pub(crate) const SECURITY_KEYS: &[KeyDef] = &[
    fixed(
        "allow.everyone.if.no.acl.found",
        KeyType::Boolean,
        Some("false"),
        Allowed::Any,
        "With an authorizer: whether a resource without any ACL is accessible to everyone.",
    ),
    fixed(
        "authorizer.class.name",
        KeyType::String,
        Some(""),
        Allowed::OneOf(&[
            "",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "kafka.security.authorizer.AclAuthorizer",
        ]),
        "Set to org.apache.kafka.metadata.authorizer.StandardAuthorizer to enforce ACLs; empty allows everything.",
    ),
    millis(
        "connection.failed.authentication.delay.ms",
        "100",
        "Delay of the response to a failed authentication, to slow down password guessing.",
    ),
    millis(
        "connections.max.reauth.ms",
        "0",
        "Session lifetime after which a client must re-authenticate; 0 for no limit.",
    ),
    text(
        "sasl.enabled.mechanisms",
        Some("GSSAPI"),
        "Authentication mechanisms of SASL listeners: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER. Such a listener needs this key: Kafka's default, GSSAPI, is not available.",
    ),
    secret(
        "sasl.jaas.config",
        "User accounts for SASL/PLAIN, set as listener.name.NAME.plain.sasl.jaas.config: org.apache.kafka.common.security.plain.PlainLoginModule required user_NAME=\"PASSWORD\";",
    ),
    fixed(
        "sasl.oauthbearer.clock.skew.seconds",
        KeyType::Int,
        Some("30"),
        Allowed::Range(0, i32::MAX as i64),
        "Allowed clock skew between this machine and the token issuer.",
    ),
    text(
        "sasl.oauthbearer.expected.audience",
        None,
        "List of audiences; a token must be for one of them. If unset, accepts only tokens without an audience.",
    ),
    text("sasl.oauthbearer.expected.issuer", None, "Required issuer of tokens; if unset, any issuer with a known key."),
    millis(
        "sasl.oauthbearer.jwks.endpoint.refresh.ms",
        "3600000",
        "Refresh interval of the token signing keys (JWKS).",
    ),
    millis(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
        "100",
        "Shortest time between two attempts to fetch the token signing keys.",
    ),
    text(
        "sasl.oauthbearer.jwks.endpoint.url",
        None,
        "URL of the keys (JWKS) that verify OAUTHBEARER tokens: https://, http:// or file:.",
    ),
    text("sasl.oauthbearer.sub.claim.name", Some("sub"), "The claim of a token that holds the user name."),
    fixed(
        "sasl.server.max.receive.size",
        KeyType::Int,
        Some("524288"),
        Allowed::Range(1024, i32::MAX as i64),
        "Largest request of a client that has not authenticated yet.",
    ),
    text("ssl.cipher.suites", None, "List of cipher suites by their names in Java; unset for all."),
    text(
        "ssl.client.auth",
        Some("none"),
        "Whether clients present a certificate (mTLS): none, requested or required. SASL_SSL listeners honor it only as listener.name.NAME.ssl.client.auth.",
    ),
    text("ssl.enabled.protocols", Some("TLSv1.2,TLSv1.3"), "Enabled TLS versions."),
    secret("ssl.key.password", "Password of the private key, if it differs from the key store's."),
    text("ssl.keystore.certificate.chain", None, "Certificates of ssl.keystore.key as PEM text."),
    secret("ssl.keystore.key", "Private key as PEM text, instead of a file."),
    text(
        "ssl.keystore.location",
        None,
        "File with the broker's private key and certificates: PEM, PKCS12 or JKS. A changed file is reloaded within ten seconds.",
    ),
    secret("ssl.keystore.password", "Password of the key store; none for PEM."),
    text("ssl.keystore.type", None, "PEM, PKCS12 or JKS; the type is detected from the file."),
    text(
        "ssl.principal.mapping.rules",
        Some("DEFAULT"),
        "Rules that map a client certificate's name to a user name: a list of RULE:PATTERN/REPLACEMENT/[L|U] and DEFAULT.",
    ),
    text("ssl.truststore.certificates", None, "Certificates to trust, as PEM text instead of a file."),
    text(
        "ssl.truststore.location",
        None,
        "File with the CA certificates that client certificates are verified against; defaults to the system's.",
    ),
    secret("ssl.truststore.password", "Password of the trust store; none for PEM."),
    text("ssl.truststore.type", None, "PEM, PKCS12 or JKS; the type is detected from the file."),
    text(
        "super.users",
        None,
        "Users that have all permissions regardless of ACLs: User:NAME, separated by semicolons.",
    ),
];

/// Merges two sorted tables into one.
pub(super) const fn merge<const N: usize>(a: &[KeyDef], b: &[KeyDef]) -> [KeyDef; N] {
    let mut all = [a[0]; N];
    let (mut i, mut j) = (0, 0);
    while i + j < N {
        let from_a = j == b.len() || (i < a.len() && is_before(a[i].name.as_bytes(), b[j].name.as_bytes()));
        if from_a {
            all[i + j] = a[i];
            i += 1;
        } else {
            all[i + j] = b[j];
            j += 1;
        }
    }
    all
}

const fn is_before(a: &[u8], b: &[u8]) -> bool {
    let mut at = 0;
    while at < a.len() && at < b.len() {
        if a[at] != b[at] {
            return a[at] < b[at];
        }
        at += 1;
    }
    a.len() < b.len()
}
