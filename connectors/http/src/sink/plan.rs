//! Groups records into requests, and orders the requests. Pure.
//!
//! A plan covers the records of one `put`. It has one lane for each allowed in-flight request, and a lane sends its
//! requests sequentially. All records of a key are in one lane, and a record is never placed in an earlier request than
//! a preceding record of the same key. The order of each key is thus kept, whatever happens to the requests of other
//! keys.

use super::{
    config::{NullBehavior, Settings},
    delete::{self, Unnamed},
    origins::{Admission, Origins},
    reporter::Reports,
    template::Template,
};
use levada_connector_api::{ConnectorError, Result, SinkRecord};
use levada_connector_support::plain_event;
use reqwest::{Method, Url};
use std::{
    collections::{HashMap, HashSet, VecDeque},
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
    time::Instant,
};

/// Records that are sent together.
#[derive(Clone, Debug)]
pub(super) struct Request {
    /// Their indexes in the batch that was put.
    pub records: Vec<usize>,
    /// The destination.
    pub url: Url,
    /// Method.
    pub method: Method,
    /// How often it has failed.
    pub failures: u32,
    /// The earliest time of the next attempt.
    pub not_before: Option<Instant>,
    /// Whether it is a part of a rejected request. If it is rejected again, it is not retried.
    pub part: bool,
}

impl Request {
    /// Keeps the records to `retry`, and the accepted ones that follow them with the same key. Otherwise the retry
    /// would overwrite a later version.
    pub(super) fn keep_for_retry(&mut self, records: &[SinkRecord], retry: &HashSet<usize>, rejected: &HashSet<usize>) {
        // A truncation concerns every key.
        let mut sent = self.records.iter().filter_map(|index| records.get(*index));
        let has_truncation = sent.any(|record| plain_event::is_truncation(&record.value));

        let mut keys = HashSet::new();
        self.records.retain(|index| {
            let keyed = records.get(*index).filter(|record| !record.key.is_null());
            let key = if has_truncation { Some(0) } else { keyed.map(key_of) };
            if retry.contains(index) {
                keys.extend(key);
                return true;
            }
            !rejected.contains(index) && key.is_some_and(|key| keys.contains(&key))
        });
    }
}

/// The unsent part of one `put`.
#[derive(Debug)]
pub(super) struct Plan {
    /// Requests in order, by lane.
    pub lanes: Vec<VecDeque<Request>>,
    /// Records that can't be sent at all.
    pub bad: Vec<(usize, ConnectorError)>,
    /// The first record that would leave the server with wrong records, whether it is sent or not. The plan ends before it.
    pub stop: Option<(usize, ConnectorError)>,
    /// What the reporter has yet to write.
    pub reports: Reports,
    batch_id: BatchId,
}

/// Identifies a batch by its number of records, and by its first and last record.
type BatchId = (usize, Option<(Arc<str>, i32, i64)>, Option<(Arc<str>, i32, i64)>);

fn batch_id(records: &[SinkRecord]) -> BatchId {
    let of = |record: &SinkRecord| (Arc::clone(record.original_topic()), record.partition, record.offset);
    (records.len(), records.first().map(of), records.last().map(of))
}

/// The requests of one lane while the plan is built.
#[derive(Default)]
struct Lane {
    requests: Vec<Request>,
    /// The last request of each group, if it can take more records.
    open: HashMap<String, usize>,
    /// The last request with a record of this key.
    last: HashMap<u64, usize>,
}

impl Plan {
    /// Plans a batch.
    pub(super) fn new(settings: &Settings, origins: &mut Origins, records: &[SinkRecord]) -> Result<Self> {
        let (lane_count, mut bad) = (settings.max_in_flight, Vec::new());
        let mut lanes: Vec<Lane> = Vec::new();
        lanes.resize_with(lane_count, Lane::default);
        let fixed = settings.url.fixed().map(parse_url).transpose()?;
        // With one record in each request, the requests keep the order of the records.
        let one_by_one = settings.batch.max == 1;
        let keys_matter = lane_count > 1 || (!one_by_one && (fixed.is_none() || settings.batch.group.is_some()));
        // A truncation concerns every key, so its batch is ordered as if it had only one.
        let has_truncation =
            settings.sends_changes && records.iter().any(|record| plain_event::is_truncation(&record.value));

        let mut stop = None;
        for (index, record) in records.iter().enumerate() {
            if settings.sends_changes && plain_event::is_metadata(&record.value) {
                continue;
            }

            if settings.is_table {
                match origins.admit(settings, record) {
                    Admission::Skip => continue,
                    _ if delete::is_truncation(&record.value) => stop = Some((index, Unnamed::Truncation.at(record))),
                    Admission::Stop(error) => stop = Some((index, error)),
                    Admission::Send => {}
                }
                if stop.is_some() {
                    break;
                }
            }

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
            if delete
                && !settings.delete_without_key
                && let Err(unnamed) = delete::check_record(&settings.delete_url, record)
            {
                stop = Some((index, unnamed.at(record)));
                break;
            }

            let target =
                if delete { delete_target(settings, record) } else { target(settings, fixed.as_ref(), record) };
            let (url, group) = match target {
                Ok(target) => target,
                Err(error) => {
                    bad.push((index, error));
                    continue;
                }
            };
            let key = if keys_matter && !has_truncation { key_of(record) } else { 0 };
            let Some(lane) = lanes.get_mut((key % lane_count as u64) as usize) else { continue };
            lane.add(index, key, (url, group), delete, settings);
        }
        let lanes = lanes.into_iter().map(|lane| lane.requests.into()).collect();
        let mut reports = Reports::default();
        settings.reporter.add(&mut reports, records, &[], &bad);
        Ok(Self { lanes, bad, stop, reports, batch_id: batch_id(records) })
    }

    /// Whether this is the plan of these records.
    pub(crate) fn is_of(&self, records: &[SinkRecord]) -> bool {
        self.batch_id == batch_id(records)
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
            // Close the open requests, because later records may have the deleted key and must follow the deletion.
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
    // The URL may contain a secret parameter, so the error has only the reason.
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

/// The URL of a tombstone. Its request has no other records, so it needs no group.
fn delete_target(settings: &Settings, record: &SinkRecord) -> Result<(Url, String)> {
    Ok((parse_url(&settings.delete_url.render(record, true)?)?, String::new()))
}

/// The hash of the record's key, or of its partition if it has no key.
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
