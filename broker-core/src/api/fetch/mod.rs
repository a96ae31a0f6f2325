//! Fetch (key 1), versions 4 to 18. Reads what is there; if that is less than `min_bytes`, waits until the partitions
//! have grown by what is missing or `max_wait_ms` has passed. At least one batch is answered however small the limits.
//!
//! Records of files stay in their files: the answer carries a handle ([`FileRecords`]) that the server sends with
//! sendfile and in-process callers have read into memory. Records in memory are accounted for until they are written
//! ([`super::ResponseMemory`]); where that share is used up, files are read instead.

mod response;
mod scan;
mod session;
mod session_cache;

use std::sync::Arc;

use levada_wire::ErrorCode;
use levada_wire::messages::fetch::{FetchRequest, FetchResponse, NodeEndpoint};

use self::response::by_topic;
use self::scan::Looked;
use self::session_cache::FetchContext;
use super::context::RequestContext;
use super::error_map::ToErrorCode;
use super::metrics::RequestTimer;
use super::services::Services;
use super::throttle;
use super::{Answer, Begun, new_leader};
use levada_broker_log::{FileRange, PartitionLog};
use levada_broker_replica::{FetchSignal, FollowerId, Reader, Watch};
use levada_broker_security::QuotaKind;

pub(super) use self::session::SessionError;
pub(crate) use self::session_cache::FetchSessionCache;

/// Records that are still in a segment file.
pub(crate) struct FileRecords {
    /// Where they are.
    pub range: FileRange,
    /// Reads them into memory for those who need them there.
    pub log: PartitionLog,
}

struct Fetch {
    services: Arc<Services>,
    ctx: RequestContext,
    session: FetchContext,
    max_bytes: usize,
    min_bytes: usize,
    waits: bool,
    read_committed: bool,
    /// Set where a follower fetches.
    follower: Option<FollowerId>,
    /// Where the consumer is, as far as it says so.
    rack: String,
    timer: RequestTimer,
}

pub(super) fn begin(
    services: &Arc<Services>,
    ctx: RequestContext,
    request: &FetchRequest,
    timer: RequestTimer,
) -> Begun {
    let reject = |code: ErrorCode| {
        let response = FetchResponse { error_code: code.code(), ..FetchResponse::default() };
        Begun::Ready(services.metrics.finish_request(timer, Answer::of(response)))
    };
    let follower = follower_of(request);
    if follower.is_some() && !ctx.is_node() {
        return reject(ErrorCode::ClusterAuthorizationFailed);
    }
    let session = match services.sessions.open(request, ctx.api_version) {
        Ok(session) => session,
        Err(error) => return reject(error.error_code()),
    };
    let max_bytes = usize::try_from(request.max_bytes.min(services.config.fetch_max_bytes)).unwrap_or(0);
    // Smaller answers keep the pauses of a consumer with a quota short.
    let max_bytes =
        throttle::quota(services, &ctx, QuotaKind::Fetch).map_or(max_bytes, |quota| max_bytes.min(quota.burst()));
    let fetch = Fetch {
        services: services.clone(),
        ctx,
        session,
        max_bytes,
        // As Kafka: what can't be had at once isn't waited for.
        min_bytes: usize::try_from(request.min_bytes).unwrap_or(0).min(max_bytes),
        waits: request.max_wait_ms > 0,
        read_committed: request.isolation_level == 1,
        follower,
        rack: request.rack_id.clone(),
        timer,
    };
    // Read when its turn to be answered has come: answers that wait behind others hold no memory.
    Begun::Pending(Box::pin(fetch.run()))
}

/// The broker that fetches as a follower, if one does.
fn follower_of(request: &FetchRequest) -> Option<FollowerId> {
    let state = &request.replica_state;
    let (broker, broker_epoch) = match request.replica_id {
        -1 => (state.replica_id, state.replica_epoch),
        old => (old, -1),
    };
    (broker >= 0).then_some(FollowerId { broker, broker_epoch })
}

impl Fetch {
    async fn run(self) -> Answer {
        let mut looked = self.look(true).await;
        while self.waits && !self.is_enough(&looked) {
            let ended = self.wait(looked).await.is_err();
            looked = self.look(false).await;
            if ended {
                break;
            }
        }
        self.finish(looked)
    }

    /// Whether to answer now: enough bytes, an error, news that only an immediate answer tells, or nothing to wait for.
    fn is_enough(&self, looked: &Looked) -> bool {
        looked.counted >= self.min_bytes || looked.partitions.is_empty() || looked.is_urgent()
    }

    /// Wait until the partitions have grown by what is missing. What was read is not held meanwhile.
    async fn wait(&self, looked: Looked) -> Result<(), super::context::WaitEnded> {
        let signal = FetchSignal::after((self.min_bytes - looked.counted) as u64);
        let _watches: Vec<Watch> = looked
            .partitions
            .into_iter()
            .filter_map(|at| at.watched)
            .map(|at| at.partition.watch(self.reader(), &signal, at.since, at.room))
            .collect();
        drop(looked.memory);
        self.ctx.wait(signal.woken()).await
    }

    /// Counts the final scan, once for each topic.
    fn count_traffic(&self, looked: &Looked) {
        for partitions in looked.partitions.chunk_by(|a, b| a.key.0 == b.key.0) {
            let Some(first) = partitions.first() else { continue };
            let bytes: usize = partitions.iter().filter_map(|at| at.data.records.as_ref()).map(|set| set.len()).sum();
            let failed = partitions.iter().filter(|at| at.data.error_code != 0).count();
            self.services.count_traffic(first.key.0.as_topic_ref(), |traffic| {
                traffic.fetches.add(partitions.len() as u64);
                if failed > 0 {
                    traffic.failed_fetches.add(failed as u64);
                }
                if bytes > 0 && self.follower.is_none() {
                    traffic.bytes_out.add(bytes as u64);
                }
            });
        }
    }

    fn finish(self, looked: Looked) -> Answer {
        self.count_traffic(&looked);
        let answers = looked.partitions.into_iter().map(|at| (at.key, at.data)).collect();
        let (session_id, answers) = self.session.finish(&self.services.sessions, answers);
        let bytes: usize = answers.iter().filter_map(|(_, data)| data.records.as_ref()).map(|set| set.len()).sum();
        if self.follower.is_some() {
            self.services.metrics.replicated_bytes.add(bytes as u64);
        }
        let throttle = throttle::record_bytes(&self.services, &self.ctx, QuotaKind::Fetch, bytes as u64);
        let leaders = answers.iter().map(|(_, data)| data.current_leader.leader_id);
        let node_endpoints = if self.ctx.api_version >= 16 {
            let leaders = new_leader::endpoints(&self.services, &self.ctx, leaders);
            leaders.map(|(node_id, host, port, rack)| NodeEndpoint { node_id, host, port, rack }).collect()
        } else {
            Vec::new()
        };
        let response = FetchResponse {
            throttle_time_ms: throttle.as_millis() as i32,
            session_id,
            node_endpoints,
            responses: by_topic(answers),
            ..FetchResponse::default()
        };
        self.services.metrics.finish_request(self.timer, Answer::Response(response.into(), looked.memory))
    }

    fn reader(&self) -> Reader {
        match self.follower {
            Some(_) => Reader::Follower,
            None if self.read_committed => Reader::Stable,
            None => Reader::Consumer,
        }
    }
}
