//! Client quotas as the metadata holds them. `security::QuotaManager` enforces them.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{BufMut, BytesMut};

use super::codec::{Input, RecordError, put_optional, put_string};

/// The user or the client id in a [`QuotaEntity`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaName {
    /// Applies to every name without its own quota.
    Default,
    /// Applies to exactly this name.
    Exact(Arc<str>),
}

impl QuotaName {
    /// Converts a name from a request or record, where a missing name means the default.
    pub fn of(name: Option<&str>) -> Self {
        name.map_or(Self::Default, |name| Self::Exact(name.into()))
    }

    /// The reverse of [`Self::of`].
    pub fn text(&self) -> Option<&str> {
        if let Self::Exact(name) = self { Some(name) } else { None }
    }
}

/// The clients that a quota applies to.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QuotaEntity {
    /// `None`: all users share the quota.
    pub user: Option<QuotaName>,
    /// `None`: all client ids share the quota.
    pub client_id: Option<QuotaName>,
}

/// Sets or removes one quota.
#[derive(Debug, Clone, PartialEq)]
pub struct QuotaChange {
    /// The clients that it applies to.
    pub entity: QuotaEntity,
    /// For example `producer_byte_rate`.
    pub key: String,
    /// A finite, positive number; `None` removes the quota.
    pub value: Option<f64>,
}

// The value is never NaN.
impl Eq for QuotaChange {}

impl QuotaChange {
    pub(super) fn encode(&self, out: &mut BytesMut) {
        for name in [&self.entity.user, &self.entity.client_id] {
            out.put_u8(u8::from(name.is_some()));
            put_optional(out, name.as_ref().and_then(QuotaName::text));
        }
        put_string(out, &self.key);
        out.put_f64(self.value.unwrap_or(0.0));
    }

    pub(super) fn decode(input: &mut Input) -> Result<Self, RecordError> {
        let mut name = || {
            let (is_there, text) = (input.i8()? != 0, input.optional()?);
            Ok::<_, RecordError>(is_there.then(|| QuotaName::of(text.as_deref())))
        };
        let entity = QuotaEntity { user: name()?, client_id: name()? };
        let (key, value) = (input.text()?, f64::from_bits(input.i64()? as u64));
        Ok(Self { entity, key, value: (value > 0.0).then_some(value) })
    }
}

/// All client quotas.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ClientQuotas(BTreeMap<QuotaEntity, BTreeMap<String, f64>>);

impl ClientQuotas {
    /// Each entity with its values by key.
    pub fn entities(&self) -> impl Iterator<Item = (&QuotaEntity, &BTreeMap<String, f64>)> {
        self.0.iter()
    }

    /// The most specific quota that matches a client, in Kafka's order of precedence, and the entity that shares it.
    #[inline]
    pub fn find(&self, key: &str, user: &Arc<str>, client_id: Option<&Arc<str>>) -> Option<(f64, QuotaEntity)> {
        if self.0.is_empty() {
            return None;
        }
        let own_user = QuotaName::Exact(Arc::clone(user));
        let own_id = QuotaName::Exact(client_id.cloned().unwrap_or_default());
        for user in [Some(&own_user), Some(&QuotaName::Default), None] {
            for id in [Some(&own_id), Some(&QuotaName::Default), None] {
                let entity = QuotaEntity { user: user.cloned(), client_id: id.cloned() };
                if let Some(value) = self.0.get(&entity).and_then(|values| values.get(key)) {
                    let sharers =
                        QuotaEntity { user: user.map(|_| own_user.clone()), client_id: id.map(|_| own_id.clone()) };
                    return Some((*value, sharers));
                }
            }
        }
        None
    }

    pub(super) fn apply(&mut self, change: &QuotaChange) {
        let values = self.0.entry(change.entity.clone()).or_default();
        match change.value {
            Some(value) => values.insert(change.key.clone(), value),
            None => values.remove(&change.key),
        };
        if values.is_empty() {
            self.0.remove(&change.entity);
        }
    }

    /// The changes that recreate these quotas from an empty set.
    pub(super) fn changes(&self) -> impl Iterator<Item = QuotaChange> {
        self.0.iter().flat_map(|(entity, values)| {
            values.iter().map(|(key, value)| QuotaChange {
                entity: entity.clone(),
                key: key.clone(),
                value: Some(*value),
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{MetadataImage, MetadataRecord};

    /// `*` is the default, and an empty string omits the component.
    fn entity(user: &str, client_id: &str) -> QuotaEntity {
        let name = |text: &str| (!text.is_empty()).then(|| QuotaName::of((text != "*").then_some(text)));
        QuotaEntity { user: name(user), client_id: name(client_id) }
    }

    #[test]
    fn the_most_specific_quota_counts_also_after_a_snapshot() {
        let rising = [("", "*"), ("", "c"), ("*", ""), ("*", "*"), ("*", "c"), ("u", ""), ("u", "*"), ("u", "c")];
        let mut image = MetadataImage::default();
        for ((user, id), value) in rising.into_iter().zip((1..9).map(f64::from)) {
            let change = QuotaChange { entity: entity(user, id), key: "k".to_owned(), value: Some(value) };
            let snapshot = image.apply(&[MetadataRecord::ClientQuota(change)]).records();
            let read: Vec<_> =
                snapshot.iter().map(|(_, record)| MetadataRecord::decode(record.encode()).unwrap()).collect();
            image = MetadataImage::default().apply(&read);
            let sharers = entity(&user.replace('*', "u"), &id.replace('*', "c"));
            assert_eq!(image.client_quotas.find("k", &"u".into(), Some(&"c".into())), Some((value, sharers)));
        }
        assert_eq!(image.client_quotas.find("other", &"u".into(), None), None);
    }
}
