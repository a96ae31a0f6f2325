//! A table change as one value, for the repartition topic of a table aggregation.

use crate::serde::{Serde, SerdeError};

/// The new and the old value. At least one is present.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Change<V> {
    pub new: Option<V>,
    pub old: Option<V>,
}

const OLD: u8 = 0;
const NEW: u8 = 1;
const BOTH: u8 = 2;

impl<V: Serde> Serde for Change<V> {
    /// Uses Kafka Streams' format: the last byte indicates which values are present. If both are, the length of the new
    /// value comes first.
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        match (&self.new, &self.old) {
            (Some(new), Some(old)) => {
                let mut bytes = Vec::new();
                new.encode(&mut bytes)?;
                write_length(out, bytes.len());
                out.extend_from_slice(&bytes);
                old.encode(out)?;
                out.push(BOTH);
            }
            (Some(new), None) => {
                new.encode(out)?;
                out.push(NEW);
            }
            (None, Some(old)) => {
                old.encode(out)?;
                out.push(OLD);
            }
            (None, None) => return Err(SerdeError::new::<V>("a change without values")),
        }
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
        let damaged = || SerdeError::new::<V>("a damaged change");
        let (kind, rest) = bytes.split_last().ok_or_else(damaged)?;
        Ok(match *kind {
            OLD => Self { new: None, old: Some(V::decode(rest)?) },
            NEW => Self { new: Some(V::decode(rest)?), old: None },
            BOTH => {
                let (length, rest) = read_length(rest).ok_or_else(damaged)?;
                let (new, old) = rest.split_at_checked(length).ok_or_else(damaged)?;
                Self { new: Some(V::decode(new)?), old: Some(V::decode(old)?) }
            }
            _ => return Err(damaged()),
        })
    }
}

/// Kafka's variable-length integer: zigzag, seven bits a byte.
fn write_length(out: &mut Vec<u8>, length: usize) {
    let mut rest = (length as u64) << 1;
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

fn read_length(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let mut length = 0_u64;
    for (at, byte) in bytes.iter().enumerate().take(5) {
        length |= u64::from(byte & 0x7f) << (7 * at);
        if byte & 0x80 == 0 {
            return Some(((length >> 1) as usize, bytes.get(at + 1..)?));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_written_as_kafka_streams_does() {
        let long = "x".repeat(100);
        for (new, old, bytes) in [
            (Some("a"), None, vec![b'a', 1]),
            (None, Some("a"), vec![b'a', 0]),
            (Some("ab"), Some("c"), vec![4, b'a', b'b', b'c', 2]),
            (Some(&*long), Some("c"), [&[200, 1], long.as_bytes(), b"c\x02"].concat()),
        ] {
            let change = Change { new: new.map(str::to_owned), old: old.map(str::to_owned) };
            let mut out = Vec::new();
            change.encode(&mut out).unwrap();
            assert_eq!(out, bytes);
            assert_eq!(Change::decode(&out), Ok(change));
        }
        assert!(Change::<String>::decode(&[9, b'a', 2]).is_err());
    }
}
