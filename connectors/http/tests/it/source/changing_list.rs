//! A list changes between the pages of a pass, while requests are limited and the task is killed.
//!
//! A seed decides the whole history. Random numbers are drawn for each request and for each batch, but never for a poll,
//! and the API withholds a response to stop the task at an exact place.

use super::world::*;
use crate::server::{ReceivedRequest, Reply, Server};
use levada_connector_api::testkit::Offsets;
use serde_json::{Value as Json, json};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

const PAGE: usize = 6;
/// The number of requests during which the list changes.
const BUSY_REQUESTS: usize = 40;
/// The quiet passes after which the topic must be complete. A restart can interrupt the first, and a deletion takes two.
const SETTLING_PASSES: usize = 4;
/// The further passes, which must write nothing.
const IDLE_PASSES: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Order {
    OldestCreated,
    NewestCreated,
    OldestUpdated,
    NewestUpdated,
}

struct Api {
    random: fastrand::Rng,
    mode: &'static str,
    order: Order,
    /// The time of each id's last change. An id is the time of its creation.
    updated: BTreeMap<i64, i64>,
    clock: i64,
    /// The passes that have begun since the list became quiet.
    quiet_passes: usize,
    /// Whether the task is killed once more when the list has become quiet.
    needs_restart: bool,
    /// Whether the task waits for a response that never comes.
    is_hanging: bool,
}

impl Api {
    fn record(&self, id: i64) -> Json {
        let updated = self.updated[&id];
        let place = match self.order {
            Order::OldestCreated => id,
            Order::NewestCreated => -id,
            Order::OldestUpdated => updated,
            Order::NewestUpdated => -updated,
        };
        json!({"id": id, "updated": updated, "place": place})
    }

    fn is_finished(&self) -> bool {
        self.quiet_passes > SETTLING_PASSES + IDLE_PASSES
    }

    fn change(&mut self) {
        self.clock += 1;
        let id = *self.random.choice(self.updated.keys()).unwrap();
        match self.random.u8(..6) {
            0 => self.updated.remove(&id),
            1 => self.updated.insert(self.clock, self.clock),
            2 | 3 => self.updated.insert(id, self.clock),
            _ => None,
        };
    }

    fn respond(&mut self, request: &ReceivedRequest, is_busy: bool) -> Reply {
        if is_busy {
            self.change();
            if self.random.u8(..10) == 0 {
                return Reply::new(if self.random.bool() { 403 } else { 429 }, "{}").header("retry-after", 0);
            }
        }

        let number = |name| request.parameter(name).map(|value| value.parse::<i64>().unwrap());
        let since = number("since").unwrap_or(0);
        let after = number("cursor").or(number("starting_after"));
        let skipped = number("page").map(|page| (page - 1) * PAGE as i64).or(number("offset")).unwrap_or(0) as usize;
        self.quiet_passes += usize::from(!is_busy && after.is_none() && skipped == 0);

        let is_killed = if is_busy { self.random.u8(..20) == 0 } else { std::mem::take(&mut self.needs_restart) };
        if is_killed || self.is_finished() {
            self.is_hanging = true;
            return Reply::new(503, "").after(Duration::from_secs(3600));
        }

        let mut list: Vec<_> = self.updated.keys().map(|id| self.record(*id)).collect();
        list.retain(|record| record["updated"].as_i64() > Some(since) && record["place"].as_i64() > after);
        list.sort_by_key(|record| record["place"].as_i64());

        let size = if self.mode == "none" { list.len() } else { PAGE };
        let page: Vec<_> = list.iter().skip(skipped).take(size).collect();
        if skipped + size >= list.len() {
            return Reply::new(200, json!({"items": page}).to_string());
        }

        let url = format!("?since={since}&offset={}", skipped + size);
        let body = json!({"items": page, "url": url, "place": page[size - 1]["place"]});
        Reply::new(200, body.to_string()).header("link", format!("<{url}>; rel=next"))
    }
}

fn converges(seed: u64, is_table: bool, mode: &'static str, order: Order, progress: &[(&str, &str)]) {
    let mut random = fastrand::Rng::with_seed(seed);
    let updated = (1..=25).map(|id| (id, id)).collect();
    let api = Arc::new(Mutex::new(Api {
        random: random.fork(),
        mode,
        order,
        updated,
        clock: 25,
        quiet_passes: 0,
        // With a watermark, the next passes that can delete are those after a start.
        needs_restart: is_table && !progress.is_empty(),
        is_hanging: false,
    }));
    let served = Arc::clone(&api);
    let server = Server::start(move |request, before| served.lock().unwrap().respond(request, before < BUSY_REQUESTS));

    // Otherwise each start of the task would spend most of its time loading the system's certificates.
    let truststore = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&truststore, rcgen::generate_simple_self_signed(Vec::new()).unwrap().cert.pem()).unwrap();

    let paging = [
        ("https.ssl.truststore.location", truststore.path().to_str().unwrap()),
        ("pagination.mode", mode),
        ("pagination.pointer", if mode == "next-url" { "/url" } else { "/place" }),
        // The server would count the probes for page 0 as passes.
        ("pagination.start", if mode == "page" { "1" } else { "" }),
        ("record.pointer", "/items"),
        ("request.interval.ms", "0"),
        ("retry.backoff.ms", "0"),
        ("sync.lookback.ms", "0"),
        ("sync.deletes.max", "25"),
        ("sync.deletes.oldest", "true"),
    ];
    let keys = [&paging[..], progress].concat();
    let offsets = Offsets::default();
    let start = || with_preset(if is_table { "table" } else { "sync" }, &server.url, &keys, &offsets);

    let mut task = start();
    let mut topic = BTreeMap::new();
    let mut repeated = 0;
    loop {
        let batch = task.task.poll(Duration::from_millis(2)).unwrap();
        let mut api = api.lock().unwrap();
        if api.is_finished() {
            break;
        }
        if std::mem::take(&mut api.is_hanging) {
            task = start();
            continue;
        }
        if batch.records.is_empty() && batch.checkpoints.is_empty() {
            continue;
        }

        let records = texts(&batch.records);
        if api.quiet_passes == 0 && random.u8(..12) == 0 {
            // Only some of the last records have reached the log.
            let written = random.usize(..=records.len());
            topic.extend(records.into_iter().take(written));
            task = start();
            continue;
        }

        // The task waits for the commit of tombstones, and of an offset without records.
        task.pending.extend(batch.checkpoints);
        if records.is_empty() || records.iter().any(|(_, value)| value.is_empty()) || random.bool() {
            task.commit().unwrap();
        }

        repeated += if api.quiet_passes > SETTLING_PASSES { records.len() } else { 0 };
        topic.extend(records);
    }

    let api = api.lock().unwrap();
    let case = format!("seed {seed}, {mode}, {order:?}, {progress:?}");
    assert_eq!(repeated, 0, "{case}");
    assert!(!reports(&task).iter().any(|report| report.starts_with("missed_records")), "{case}");
    for id in api.updated.keys() {
        assert_eq!(topic.get(&id.to_string()), Some(&api.record(*id).to_string()), "{case}");
    }

    if is_table {
        topic.retain(|_, value| !value.is_empty());
        assert_eq!(topic.len(), api.updated.len(), "{case}");
    }
}

/// Runs every `step`th combination of a mode, an order and a kind of watermark.
fn combinations(round: u64, is_table: bool, step: usize) {
    let pointer = ("sync.watermark.pointer", "/updated");
    let filtered = [pointer, ("sync.watermark.param", "since")];
    let sorted = [pointer, ("sync.newest.first", "true")];

    let mut cases: Vec<(_, _, &[_])> = Vec::new();
    for mode in ["none", "page", "offset", "cursor", "link", "next-url", "last-record"] {
        for order in [Order::OldestCreated, Order::NewestCreated, Order::OldestUpdated, Order::NewestUpdated] {
            cases.push((mode, order, &[]));
            cases.push((mode, order, &filtered));
        }
        cases.push((mode, Order::NewestUpdated, &sorted));
    }

    for (seed, (mode, order, progress)) in (round * 1000..).zip(cases).step_by(step) {
        converges(seed, is_table, mode, order, progress);
    }
}

#[test]
fn the_last_record_of_each_key_equals_the_apis() {
    combinations(0, false, 1);
}

#[test]
fn a_table_equals_the_api_after_deletions_and_kills() {
    // This step reaches each mode, each order and each kind of watermark.
    combinations(0, true, 7);
}

#[test]
#[ignore = "slow"]
fn the_last_record_of_each_key_equals_the_apis_for_more_seeds() {
    for round in 1..6 {
        combinations(round, false, 1);
        combinations(round, true, 1);
    }
}
