//! Generated names, as in Kafka Streams: a prefix and a ten-digit counter.

use crate::error::TopologyError;

/// The longest name that a topic can have.
const MAX_LENGTH: usize = 249;

/// The counter of one builder.
#[derive(Debug, Default)]
pub(super) struct Numbers(u32);

impl Numbers {
    pub(super) fn next(&mut self, prefix: &str) -> String {
        let name = format!("{prefix}{:010}", self.0);
        self.0 += 1;
        name
    }
}

/// Whether the builder numbered this name, or a part of it.
pub(super) fn is_numbered(name: &str) -> bool {
    name.split(['-', '.']).any(|part| part.len() == 10 && part.bytes().all(|byte| byte.is_ascii_digit()))
}

pub(super) fn check(name: &str) -> Result<(), TopologyError> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    let valid =
        !name.is_empty() && name.len() <= MAX_LENGTH && name != "." && name != ".." && name.bytes().all(allowed);
    if valid { Ok(()) } else { Err(TopologyError::InvalidName { name: name.to_owned() }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_generated_names() {
        let mut numbers = Numbers::default();
        numbers.next("A-");
        let name = numbers.next("KSTREAM-AGGREGATE-STATE-STORE-");
        assert_eq!(name, "KSTREAM-AGGREGATE-STATE-STORE-0000000001");
        assert!(is_numbered(&name) && is_numbered(&format!("{name}-repartition")));
        assert!(!is_numbered("orders-2024") && !is_numbered("per-minute"));
    }

    #[test]
    fn accepts_only_valid_topic_names() {
        assert!(check("orders.per_minute-2").is_ok());
        assert!(["", "..", "a b", "ä", &"x".repeat(250)].iter().all(|name| check(name).is_err()));
    }
}
