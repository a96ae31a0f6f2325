//! Applies the differences that MySQL logs for a JSON column with `binlog_row_value_options=PARTIAL_JSON`.

use super::json::{Binary, MAX_DEPTH, Writer};
use crate::reader::{Malformed, Reader};
use std::borrow::Cow;

const REPLACE: u8 = 0;
const INSERT: u8 = 1;
const REMOVE: u8 = 2;

/// A document in which only the containers on the changed paths are taken apart.
enum Node<'a> {
    Binary(Binary<'a>),
    /// An array has empty keys. An object is ordered by the keys' length, and then by their bytes.
    Container {
        is_object: bool,
        members: Vec<(Cow<'a, [u8]>, Node<'a>)>,
    },
}

/// A step of a path.
enum Leg {
    Key(Vec<u8>),
    Index(usize),
    FromEnd(usize),
}

/// The text of the document after the differences.
pub(super) fn apply(base: &[u8], differences: &[u8]) -> Result<Vec<u8>, Malformed> {
    let (mut root, mut reader) = (Node::Binary(Binary::document(base)), Reader::new(differences));
    // Each member has at least three bytes, so only entries that share a value can exceed this (invariant 9).
    let mut budget = base.len() + differences.len();
    while !reader.is_empty() {
        let operation = reader.u8()?;
        let path = legs(str::from_utf8(reader.string()?).map_err(|_| Malformed)?).ok_or(Malformed)?;
        let value = if operation == REMOVE { None } else { Some(Node::Binary(Binary::document(reader.string()?))) };
        root.change(&path, operation, value, &mut budget)?;
    }
    let mut writer = Writer::new(base.len() + differences.len());
    root.write(&mut writer)?;
    Ok(writer.out)
}

impl Node<'_> {
    fn change(
        &mut self,
        path: &[Leg],
        operation: u8,
        value: Option<Self>,
        budget: &mut usize,
    ) -> Result<(), Malformed> {
        let Some((leg, rest)) = path.split_first() else {
            *self = value.filter(|_| operation == REPLACE).ok_or(Malformed)?;
            return Ok(());
        };
        self.expand(budget)?;
        let Self::Container { is_object, members } = self else { return Err(Malformed) };
        let in_array = |index: usize| if index < members.len() { Ok(index) } else { Err(members.len()) };
        let (key, found) = match (leg, *is_object) {
            (Leg::Key(key), true) => {
                (&key[..], members.binary_search_by(|(other, _)| (other.len(), &other[..]).cmp(&(key.len(), key))))
            }
            (Leg::Index(index), false) => (&[][..], in_array(*index)),
            (Leg::FromEnd(back), false) => (&[][..], members.len().checked_sub(back.saturating_add(1)).ok_or(0)),
            _ => return Err(Malformed),
        };
        match (found, operation, value) {
            (Ok(at), _, value) if !rest.is_empty() || operation == REPLACE => {
                members[at].1.change(rest, operation, value, budget)?;
            }
            (Ok(at), REMOVE, None) => _ = members.remove(at),
            (Ok(at), INSERT, Some(value)) if *is_object => members[at].1 = value,
            (Ok(at) | Err(at), INSERT, Some(value)) if rest.is_empty() => {
                members.insert(at, (key.to_vec().into(), value));
            }
            _ => return Err(Malformed),
        }
        Ok(())
    }

    fn expand(&mut self, budget: &mut usize) -> Result<(), Malformed> {
        if let Self::Binary(binary) = self {
            let container = binary.container()?.ok_or(Malformed)?;
            *budget = budget.checked_sub(container.count).ok_or(Malformed)?;
            let member = |index| {
                let key = if container.is_object { container.key(index)? } else { &[] };
                Ok((key.into(), Self::Binary(container.value(index)?)))
            };
            let members = (0..container.count).map(member).collect::<Result<_, Malformed>>()?;
            *self = Self::Container { is_object: container.is_object, members };
        }
        Ok(())
    }

    fn write(&self, writer: &mut Writer) -> Result<(), Malformed> {
        match self {
            Self::Binary(binary) => writer.value(*binary, 0)?,
            Self::Container { is_object, members } => {
                writer.out.push(if *is_object { b'{' } else { b'[' });
                for (index, (key, member)) in members.iter().enumerate() {
                    writer.member(index, is_object.then_some(key));
                    member.write(writer)?;
                }
                writer.out.push(if *is_object { b'}' } else { b']' });
            }
        }
        Ok(())
    }
}

/// Parses a path as the server prints it, such as `$.a."b c"[1][last-2]`.
fn legs(path: &str) -> Option<Vec<Leg>> {
    let (mut rest, mut legs) = (path.strip_prefix('$')?, Vec::new());
    while !rest.is_empty() && legs.len() < MAX_DEPTH {
        let leg;
        (leg, rest) = if let Some(index) = rest.strip_prefix('[') {
            let (index, after) = index.split_once(']')?;
            let leg = match index.strip_prefix("last") {
                Some("") => Leg::FromEnd(0),
                Some(back) => Leg::FromEnd(back.strip_prefix('-')?.parse().ok()?),
                None => Leg::Index(index.parse().ok()?),
            };
            (leg, after)
        } else if rest.starts_with(".\"") {
            let mut strings = serde_json::Deserializer::from_str(&rest[1..]).into_iter::<String>();
            (Leg::Key(strings.next()?.ok()?.into_bytes()), &rest[1 + strings.byte_offset()..])
        } else {
            let name = rest.strip_prefix('.')?;
            let (key, after) = name.split_at(name.find(['.', '[']).unwrap_or(name.len()));
            (Leg::Key(key.into()), after)
        };
        legs.push(leg);
    }
    rest.is_empty().then_some(legs)
}
