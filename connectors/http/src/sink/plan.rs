//! Which records go together, and which requests wait for which. Pure.
//!
//! A plan is made of one `put`'s records. It has as many lanes as requests may be under way; a lane sends one request
//! after the other. All records of a key are of one lane, and in it a request never holds a record that came behind one
//! of the same key in a later request: so the order of each key is kept, whatever becomes of other keys' requests.

use super::{
    config::{NullBehavior, Settings},
    reporter::Reports,
    template::Template,
};
use levada_connector_api::{ConnectorError, Result, SinkRecord};
use reqwest::{Method, Url};
use std::{
    collections::{HashMap, VecDeque},
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
    time::Instant,
};

/// Records that are sent together.
#[derive(Clone, Debug)]
pub(super) struct Request {
    /// Their indexes in the batch that was put.
    pub records: Vec<usize>,
    /// Where they go.
    pub url: Url,
    /// Method.
    pub method: Method,
    /// How often it has failed.
    pub failures: u32,
    /// Not to be tried before.
    pub not_before: Option<Instant>,
    /// A part of a request that was refused: refused again, it is not tried again.
    pub part: bool,
}

/// What is left to be sent of one `put`.
#[derive(Debug)]
pub(super) struct Plan {
    /// Requests in order, by lane.
    pub lanes: Vec<VecDeque<Request>>,
    /// Records that can't be sent at all.
    pub bad: Vec<(usize, ConnectorError)>,
    /// What the reporter has yet to write.
    pub reports: Reports,
    place: Place,
}

/// Tells one batch from another: how many records it has, and where they begin and end.
type Place = (usize, Option<(Arc<str>, i32, i64)>, Option<(Arc<str>, i32, i64)>);

fn place(records: &[SinkRecord]) -> Place {
    let of = |record: &SinkRecord| (Arc::clone(record.original_topic()), record.partition, record.offset);
    (records.len(), records.first().map(of), records.last().map(of))
}

/// The requests of one lane while they are gathered.
#[derive(Default)]
struct Lane {
    requests: Vec<Request>,
    /// The last request of each group, if more may go into it.
    open: HashMap<String, usize>,
    /// The last request with a record of this key.
    last: HashMap<u64, usize>,
}

impl Plan {
    /// Of a batch.
    pub(super) fn new(settings: &Settings, records: &[SinkRecord]) -> Result<Self> {
        let (lane_count, mut bad) = (settings.max_in_flight, Vec::new());
        let mut lanes: Vec<Lane> = Vec::new();
        lanes.resize_with(lane_count, Lane::default);
        let fixed = settings.url.fixed().map(parse_url).transpose()?;
        // Without choice between requests the order is that of the records.
        let one_by_one = settings.batch.max == 1;
        let keys_matter = lane_count > 1 || (!one_by_one && (fixed.is_none() || settings.batch.group.is_some()));
        for (index, record) in records.iter().enumerate() {
            let delete = match (record.value.is_null(), settings.on_null) {
                (false, _) => false,
                (true, NullBehavior::Delete) => true,
                (true, NullBehavior::Ignore) => continue,
                (true, NullBehavior::Log) => {
                    tracing::warn!(
                        topic = %record.topic, partition = record.partition, offset = record.offset,
                        "skipping a record without a value"
                    );
                    continue;
                }
                (true, NullBehavior::Fail) => {
                    bad.push((index, ConnectorError::data("Record value must not be null")));
                    continue;
                }
            };
            let (url, group) = match target(settings, fixed.as_ref(), record) {
                Ok(target) => target,
                Err(error) => {
                    bad.push((index, error));
                    continue;
                }
            };
            let key = if keys_matter { key_of(record) } else { 0 };
            let Some(lane) = lanes.get_mut((key % lane_count as u64) as usize) else { continue };
            lane.add(index, key, (url, group), delete, settings);
        }
        let lanes = lanes.into_iter().map(|lane| lane.requests.into()).collect();
        let mut reports = Reports::default();
        settings.reporter.add(&mut reports, records, &[], &bad);
        Ok(Self { lanes, bad, reports, place: place(records) })
    }

    /// Whether it was made of these records.
    pub(crate) fn is_of(&self, records: &[SinkRecord]) -> bool {
        self.place == place(records)
    }
}

impl Lane {
    fn add(&mut self, index: usize, key: u64, (url, group): (Url, String), delete: bool, settings: &Settings) {
        let least = self.last.get(&key).copied().unwrap_or_default();
        let open = self.open.get(&group).copied().filter(|at| !delete && *at >= least);
        if let Some(at) = open
            && let Some(request) = self.requests.get_mut(at)
            && request.records.len() < settings.batch.max
        {
            request.records.push(index);
            self.last.insert(key, at);
            return;
        }
        let at = self.requests.len();
        if delete {
            // Records behind it may be of the same key.
            self.open.clear();
        } else if settings.batch.max > 1 {
            self.open.insert(group, at);
        }
        self.last.insert(key, at);
        let method = if delete { Method::DELETE } else { settings.method.clone() };
        let request = Request { records: vec![index], url, method, failures: 0, not_before: None, part: false };
        self.requests.push(request);
    }
}

fn parse_url(text: &str) -> Result<Url> {
    // The text may hold a secret parameter: only the reason is repeated.
    Url::parse(text).map_err(|cause| ConnectorError::data(format!("the record's URL is invalid: {cause}")))
}

/// URL and group of a record.
fn target(settings: &Settings, fixed: Option<&Url>, record: &SinkRecord) -> Result<(Url, String)> {
    let group = |template: &Template| template.render(record, false);
    let group = settings.batch.group.as_ref().map(group).transpose()?.unwrap_or_default();
    match fixed {
        Some(url) => Ok((url.clone(), group)),
        None => {
            let text = settings.url.render(record, true)?;
            let url = parse_url(&text)?;
            Ok((url, format!("{text}\n{group}")))
        }
    }
}

/// A number for the record's key, or for its partition where it has none.
fn key_of(record: &SinkRecord) -> u64 {
    let mut hasher = DefaultHasher::new();
    if record.key.is_null() {
        (record.original_topic(), record.partition).hash(&mut hasher);
    } else {
        let mut text = Vec::new();
        record.key.write_text(record.key_schema.as_deref(), &mut text);
        text.hash(&mut hasher);
    }
    hasher.finish()
}
