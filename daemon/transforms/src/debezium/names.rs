//! Debezium's adjustment of schema and field names to what Avro allows.

use levada_connector_api::ConfigEnum;
use std::fmt::Write;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ConfigEnum)]
pub(super) enum NameAdjustment {
    None,
    /// Other characters become `_`.
    Avro,
    /// Other characters, and `_` itself, become `_uXXXX`.
    #[config(name = "avro_unicode")]
    AvroUnicode,
}

impl NameAdjustment {
    /// A schema name, in which dots separate namespaces.
    pub(super) fn schema(self, name: &str) -> String {
        self.adjust(name, true)
    }

    pub(super) fn field(self, name: &str) -> String {
        self.adjust(name, false)
    }

    fn adjust(self, name: &str, keeps_dots: bool) -> String {
        let mut adjusted = String::with_capacity(name.len());
        for (offset, c) in name.char_indices() {
            let is_valid = c.is_ascii_alphabetic() || (offset > 0 && (c.is_ascii_digit() || (keeps_dots && c == '.')));
            match self {
                Self::Avro if !is_valid => adjusted.extend(['_'].into_iter().chain(c.is_ascii_digit().then_some(c))),
                Self::AvroUnicode if !is_valid => {
                    for unit in c.encode_utf16(&mut [0; 2]) {
                        // Writing to a string cannot fail.
                        let _ = write!(adjusted, "_u{unit:04x}");
                    }
                }
                _ => adjusted.push(c),
            }
        }
        adjusted
    }
}
