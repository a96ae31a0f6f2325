//! A certificate's subject as Java writes it (RFC 2253), which is the principal of a client that presents it.

use std::fmt::Write;

use rustls::pki_types::CertificateDer;
use x509_parser::der_parser::asn1_rs::ToDer;
use x509_parser::prelude::{FromDer, X509Certificate};

/// The attributes that have a name in RFC 2253; others are written by number.
const NAMES: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("2.5.4.6", "C"),
    ("2.5.4.9", "STREET"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("0.9.2342.19200300.100.1.1", "UID"),
];

/// `CN=alice,OU=sales,O=shop`: the last part of the name first, without blanks.
pub fn subject_of(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let parts = certificate.subject().iter().map(|part| {
        let attributes = part.iter().map(|attribute| {
            let number = attribute.attr_type().to_id_string();
            match (NAMES.iter().find(|(known, _)| *known == number), attribute.as_str()) {
                (Some((_, name)), Ok(value)) => format!("{name}={}", escape(value)),
                _ => {
                    let der = attribute.attr_value().to_der_vec().unwrap_or_default();
                    let mut text = format!("{number}=#");
                    for byte in der {
                        // Writing to a String cannot fail.
                        let _ = write!(text, "{byte:02x}");
                    }
                    text
                }
            }
        });
        attributes.collect::<Vec<_>>().join("+")
    });
    let mut parts: Vec<String> = parts.collect();
    parts.reverse();
    Some(parts.join(","))
}

fn escape(value: &str) -> String {
    let mut out = String::with_capacity(value.len());
    let last = value.chars().count().saturating_sub(1);
    for (at, c) in value.chars().enumerate() {
        let at_edge = (c == ' ' && (at == 0 || at == last)) || (c == '#' && at == 0);
        if at_edge || matches!(c, ',' | '+' | '"' | '\\' | '<' | '>' | ';') {
            out.push('\\');
        }
        out.push(c);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};

    #[test]
    fn names_are_written_as_java_does() {
        let mut name = DistinguishedName::new();
        name.push(DnType::OrganizationName, "Shop, Ltd.");
        name.push(DnType::OrganizationalUnitName, "sales");
        name.push(DnType::CommonName, "alice");
        name.push(DnType::CustomDnType(vec![1, 2, 840, 113549, 1, 9, 1]), "a");
        let mut params = CertificateParams::default();
        params.distinguished_name = name;
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let subject = subject_of(certificate.der()).unwrap();
        assert_eq!(subject, "1.2.840.113549.1.9.1=#0c0161,CN=alice,OU=sales,O=Shop\\, Ltd.");
    }
}
