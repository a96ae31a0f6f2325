//! Prepares the records that frame the rows of a change log: announcements, end markers and truncations (invariant 23).

use crate::source_task::{SourceTaskSpec, topic_gate::TopicGate};
use levada_connector_api::{Header, RawHeader, SourceRecord, Value, packed::PolledRecord};
use levada_converters::HeaderConverter;
use levada_table_format::records::{Description, HoldEnd, TableAnnouncement};
use levada_transforms::{Destination, FieldChange, is_marker, is_truncation};
use std::collections::VecDeque;

/// A record without which a sink would wait for ever, or publish a part of a table. No error of it is tolerated.
pub(super) enum Frame {
    Truncation,
    /// An announcement or an end marker.
    Marker {
        /// Whether it announces that its table is gone.
        is_gone: bool,
    },
    /// An announcement that would be wrong in the topic that it reaches.
    Obsolete,
}

/// Adapts the markers of a poll to the task's stages. Returns one entry for each record, up to the last frame.
pub(super) fn prepare(
    spec: &mut SourceTaskSpec,
    gate: Option<&TopicGate>,
    records: &mut [PolledRecord],
) -> VecDeque<Option<Frame>> {
    let mut frames = VecDeque::new();
    if spec.options.marker_path.is_none() {
        return frames;
    }

    for (index, record) in records.iter_mut().enumerate() {
        let PolledRecord::Plain(plain) = &*record else { continue };
        let frame = if is_marker(plain) {
            prepare_marker(spec, gate, record.to_mut())
        } else if is_truncation(plain) {
            Frame::Truncation
        } else {
            continue;
        };

        frames.resize_with(index, || None);
        frames.push_back(Some(frame));
    }
    frames
}

fn prepare_marker(spec: &mut SourceTaskSpec, gate: Option<&TopicGate>, marker: &mut SourceRecord) -> Frame {
    let mut is_gone = HoldEnd::of(&marker.headers).is_some_and(|end| end.is_gone);

    if !spec.transforms.is_empty()
        && let Some(path) = &spec.options.marker_path
        && let Some(Ok(mut announcement)) = TableAnnouncement::of(&marker.headers)
        && let Some(own) = path.follow(&mut spec.transforms, &marker.topic)
    {
        let description = &mut announcement.description;
        let mut follow = |origin: &str| {
            let topic = path.follow(&mut spec.transforms, origin)?.topic;
            let is_free = gate.is_none_or(|gate| gate.is_sole_origin(origin, &topic));
            Some(OtherTopic { topic: topic.to_string(), is_free })
        };
        let successor = description.successor.as_deref().and_then(&mut follow);
        let named = description.named_topic.as_deref().and_then(follow);

        // The gate gives a topic to one table of this source. It keeps other sources out only if one of them truncates.
        let is_exclusive = spec.options.writer.as_ref().is_some_and(|writer| writer.excludes(writer));
        let may_be_shared = own.topic != marker.topic && !is_exclusive;
        if !adapt(description, &own, successor, may_be_shared) {
            return Frame::Obsolete;
        }

        description.named_topic = named_topic(&own, named, may_be_shared);
        is_gone = description.is_gone;
        let adapted = announcement.header();
        for header in marker.headers.to_mut().iter_mut().filter(|header| header.key == adapted.key) {
            header.clone_from(&adapted);
        }
    }

    Frame::Marker { is_gone }
}

/// A topic that a description names: where the rows of a renamed table go now, or would go under its present name.
struct OtherTopic {
    /// After the transforms.
    topic: String,
    /// Whether no other table has that topic.
    is_free: bool,
}

/// Makes a description true of the topic that it reaches. Returns `false` if it must not be written at all.
///
/// A sink drops the former fields, and lets the views of a gone table with a successor fail. That must hit neither the values
/// of another table, nor rows that reach no other topic (invariant 15).
fn adapt(description: &mut Description, own: &Destination, successor: Option<OtherTopic>, may_be_shared: bool) -> bool {
    let keeps_topic = successor.as_ref().is_some_and(|successor| successor.topic == *own.topic);
    if description.is_gone && (keeps_topic || may_be_shared) {
        return false;
    }

    description.successor = successor.filter(|successor| successor.is_free).map(|successor| successor.topic);
    description.is_transformed = may_be_shared || own.fields != FieldChange::None;
    if may_be_shared || own.fields == FieldChange::Names {
        description.former_fields.clear();
    }
    true
}

/// The topic of a table's present name after the transforms. A sink names the table by it, so it must be no other table's, and
/// the table must have its own topic to itself.
fn named_topic(own: &Destination, named: Option<OtherTopic>, may_be_shared: bool) -> Option<String> {
    if may_be_shared {
        return None;
    }
    named.filter(|named| named.is_free && named.topic != *own.topic).map(|named| named.topic)
}

/// A sink's worker reads the headers of a marker without a converter, as text or as JSON. Another converter than JSON's
/// writes that text itself, rejects it, or makes it unreadable.
pub(super) fn take_plain_headers(converter: &dyn HeaderConverter, marker: &mut SourceRecord) -> Vec<RawHeader> {
    if converter.class().ends_with(".JsonConverter") {
        return Vec::new();
    }

    let plain = |header: &Header| match &header.value {
        Value::String(text) => Some(RawHeader { key: header.key.clone(), value: Some(text.as_bytes().clone()) }),
        _ => None,
    };
    let taken = marker.headers.iter().filter_map(plain).collect();
    marker.headers.to_mut().retain(|header| !matches!(header.value, Value::String(_)));
    taken
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source_task::record::headers::Converted;
    use levada_connector_api::Config;
    use levada_table_format::records::{DeleteLimit, RefillMark, is_announcement};

    fn reaching(fields: FieldChange) -> Destination {
        Destination { topic: "routed".into(), fields }
    }

    #[test]
    fn former_fields_stay_only_if_no_other_field_can_have_their_names() {
        for (fields, may_be_shared, is_transformed, keeps_former) in [
            (FieldChange::None, false, false, true),
            (FieldChange::Types, false, true, true),
            (FieldChange::Names, false, true, false),
            (FieldChange::None, true, true, false),
        ] {
            let mut description = Description { former_fields: vec!["old".to_owned()], ..Description::default() };

            assert!(adapt(&mut description, &reaching(fields), None, may_be_shared));
            assert_eq!(description.is_transformed, is_transformed, "{fields:?}");
            assert_eq!(!description.former_fields.is_empty(), keeps_former, "{fields:?}");
        }
    }

    #[test]
    fn a_gone_table_has_a_successor_only_if_its_rows_reach_another_topic() {
        let adapted = |successor: Option<(&str, bool)>, may_be_shared| {
            let mut gone = Description { is_gone: true, successor: Some("new".to_owned()), ..Description::default() };
            let successor = successor.map(|(topic, is_free)| OtherTopic { topic: topic.to_owned(), is_free });
            adapt(&mut gone, &reaching(FieldChange::None), successor, may_be_shared).then_some(gone.successor)
        };

        assert_eq!(adapted(Some(("other", true)), false), Some(Some("other".to_owned())));
        assert_eq!(adapted(Some(("other", false)), false), Some(None), "it waits for its topic");
        assert_eq!(adapted(None, false), Some(None), "a filter drops it");
        assert_eq!(adapted(Some(("routed", true)), false), None, "the topic still has a table");
        assert_eq!(adapted(Some(("other", true)), true), None, "another source may feed the topic");
    }

    #[test]
    fn a_table_has_a_named_topic_only_if_that_is_another_one_and_free() {
        let named = |topic: &str, is_free, may_be_shared| {
            let other = OtherTopic { topic: topic.to_owned(), is_free };
            named_topic(&reaching(FieldChange::None), Some(other), may_be_shared)
        };

        assert_eq!(named("other", true, false).as_deref(), Some("other"));
        assert_eq!(named("routed", true, false), None);
        assert_eq!(named("other", false, false), None);
        assert_eq!(named("other", true, true), None);
    }

    #[test]
    fn the_marks_are_readable_after_each_header_converter() {
        let mark = RefillMark::End(DeleteLimit::Rows(7));

        for name in ["SimpleHeader", "String", "Json", "ByteArray", "Integer"] {
            let converter = levada_converters::create_header(&format!("{name}Converter"), &Config::new()).unwrap();
            let mut marker = SourceRecord { headers: mark.headers(), ..SourceRecord::new("t", Value::Null) };

            let mut written = take_plain_headers(&*converter, &mut marker);
            written.extend_from_slice(Converted::default().of(&*converter, &marker.topic, &marker.headers).unwrap());

            assert_eq!(RefillMark::of_raw(&written), Some(mark), "{name}");
            assert!(is_announcement(&written), "{name}");
        }
    }
}
