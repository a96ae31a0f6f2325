//! How a request finds its broker, and what happens when that broker does not respond or is gone.

use super::{
    Cluster, Node,
    connections::Lane,
    leader_hints,
    routing::{self, Target},
    view::{CoordinatorKey, NOBODY, View},
};
use crate::{BoxFuture, TransportError};
use levada_backoff::Backoff;
use levada_env::{Instant, time};
use levada_wire::{
    ErrorCode, RequestKind, ResponseKind,
    messages::{FindCoordinatorRequest, MetadataRequest, metadata::MetadataRequestTopic},
};
use std::{collections::BTreeSet, task::Poll, time::Duration};
use uuid::Uuid;

/// How long one broker may take to say who leads or coordinates while others could be asked.
const LOOK_UP_PATIENCE: Duration = Duration::from_secs(1);
/// How long a response may be overdue before somebody else is asked whether its broker is still responsible. Doubles each time.
const SILENCE: Duration = Duration::from_secs(1);
/// The longest wait between two such questions.
const MAX_SILENCE: Duration = Duration::from_secs(10);
/// How long a question to all brokers is repeated. A dead broker stays listed for some seconds, and its heirs load its groups.
const EACH_PATIENCE: Duration = Duration::from_secs(5);
/// The wait between two such rounds.
const EACH_PAUSE: Duration = Duration::from_millis(100);

type Answer = Result<ResponseKind, TransportError>;

impl Cluster {
    /// Sends a request where it belongs. Where that is known, the first poll hands it over.
    pub(super) async fn route(&self, request: RequestKind) -> Answer {
        match routing::target(&request) {
            Target::Any => self.ask_any(request).await,
            Target::Leaders => self.ask_leaders(request).await,
            Target::Coordinator(key) => {
                let mut parts = routing::split_groups(request);
                match (parts.pop(), parts.is_empty()) {
                    (Some(only), true) => self.ask_coordinator(key, only).await,
                    (last, _) => {
                        parts.extend(last);
                        self.ask_each_group(parts).await
                    }
                }
            }
            Target::Each => self.ask_each(request).await,
        }
    }

    fn node(&self, id: i32) -> Option<Node> {
        let known = self.shared.view.read().node(id).cloned();
        known.or_else(|| self.shared.bootstrap.iter().find(|node| node.id == id).cloned())
    }

    /// One call to one broker, from whose response the view learns.
    async fn ask(&self, broker: i32, request: RequestKind) -> Answer {
        let Some(node) = self.node(broker) else {
            // A look-up of another topic has dropped the broker. Without this, its partitions are never looked up again.
            self.shared.view.write().lost(broker);
            return Err(gone(broker, "it has left the cluster"));
        };
        let kind = match &request {
            RequestKind::FindCoordinator(request) => request.key_type,
            _ => 0,
        };
        let way = self.connections.way(&node, Lane::of(&request), &self.shared.dial);
        let answer = way.call(request).await;
        match &answer {
            Ok(ResponseKind::Metadata(answer)) => self.shared.view.write().learn(answer),
            Ok(ResponseKind::FindCoordinator(answer)) => {
                leader_hints::of_coordinators(&mut self.shared.view.write(), kind, answer);
            }
            Err(TransportError::Connection { .. }) => self.shared.view.write().lost(broker),
            _ => {}
        }
        answer
    }

    /// Brokers to try for what any can serve: the one in this process alone, or the last that responded and then the others.
    fn candidates(&self) -> Vec<i32> {
        if let Some(home) = self.shared.home {
            return vec![home];
        }
        let preferred = self.connections.preferred();
        let mut candidates: Vec<i32> = self.shared.view.read().brokers().collect();
        candidates.extend(self.shared.bootstrap.iter().map(|node| node.id));
        let start = candidates.iter().position(|id| *id == preferred).unwrap_or(0);
        candidates.rotate_left(start);
        candidates
    }

    async fn ask_any(&self, request: RequestKind) -> Answer {
        let candidates = self.candidates();
        let mut failed = TransportError::Closed;
        for (place, broker) in candidates.iter().enumerate() {
            let next = candidates.get(place + 1);
            let asked = self.ask(*broker, request.clone());
            let answer = if next.is_some() && is_look_up(&request) {
                let asked = time::timeout(LOOK_UP_PATIENCE, asked).await;
                asked.unwrap_or_else(|_| Err(gone(*broker, "it did not respond in time")))
            } else {
                asked.await
            };
            match answer {
                Err(error @ TransportError::Connection { .. }) => failed = error,
                answer => {
                    self.connections.prefer(*broker);
                    return answer;
                }
            }
            self.connections.prefer(next.or(candidates.first()).copied().unwrap_or(NOBODY));
            if !is_look_up(&request) {
                // It may have been carried out; its caller knows whether it can be repeated.
                break;
            }
        }
        Err(failed)
    }

    /// Asks every broker for its part. All are asked again while one can't respond, because others may have taken over its part.
    async fn ask_each(&self, request: RequestKind) -> Answer {
        let end = Instant::now() + EACH_PATIENCE;
        loop {
            // A broker that has joined since the last look-up has a part too.
            self.refresh(&BTreeSet::new()).await?;
            let brokers: Vec<i32> = self.shared.view.read().brokers().collect();
            let ask = |broker| {
                let has_left = move || Box::pin(self.has_left(broker)) as BoxFuture<'_, bool>;
                Box::pin(self.ask_unless(broker, SILENCE, request.clone(), has_left)) as BoxFuture<'_, _>
            };
            let answer = merged(all(brokers.into_iter().map(ask).collect()).await);
            if !lacks_a_part(&answer) || Instant::now() >= end {
                return answer;
            }
            time::sleep(EACH_PAUSE).await;
        }
    }

    /// Whether the cluster no longer lists the broker.
    async fn has_left(&self, broker: i32) -> bool {
        self.refresh(&BTreeSet::new()).await.is_ok() && self.shared.view.read().node(broker).is_none()
    }

    async fn refresh(&self, topics: &BTreeSet<String>) -> Result<(), TransportError> {
        let topic = |name: &String| MetadataRequestTopic { name: Some(name.clone()), ..Default::default() };
        let request = MetadataRequest {
            topics: Some(topics.iter().map(topic).collect()),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        Box::pin(self.ask_any(request.into())).await.map(drop)
    }

    async fn ask_leaders(&self, request: RequestKind) -> Answer {
        let unsure = unsure(&self.shared.view.read(), &request);
        if !unsure.is_empty() {
            let _turn = self.shared.looking_up.lock().await;
            // Another caller may have had the same question.
            let unsure: BTreeSet<String> = {
                let view = self.shared.view.read();
                unsure.into_iter().filter(|topic| !view.is_sure(topic)).collect()
            };
            if !unsure.is_empty() {
                self.refresh(&unsure).await?;
            }
        }
        let leader_of = |name: &str, id, partition| {
            let view = self.shared.view.read();
            view.leader(named(&view, name, id), partition)
        };
        if let Some(leader) = only_leader(&request, leader_of) {
            return self.ask_leader(leader, request).await;
        }
        let parts = routing::split(request, leader_of);
        let asked = parts.into_iter().map(|(leader, part)| Box::pin(self.ask_leader(leader, part)) as BoxFuture<'_, _>);
        merged(all(asked.collect()).await)
    }

    async fn ask_leader(&self, leader: i32, request: RequestKind) -> Answer {
        let answer = if leader == NOBODY {
            // Any broker says what is wrong with the partition, in the answer's own terms.
            self.ask_any(request).await?
        } else if self.shared.home == Some(leader) {
            self.ask(leader, request).await?
        } else {
            let mut led = BTreeSet::new();
            routing::partitions(&request, |name, _, partition| {
                led.insert((name.to_owned(), partition));
            });
            let patience = match &request {
                RequestKind::Fetch(request) => {
                    SILENCE + Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0))
                }
                _ => SILENCE,
            };
            let moved = || Box::pin(self.has_moved(leader, &led)) as BoxFuture<'_, bool>;
            self.ask_unless(leader, patience, request, moved).await?
        };
        leader_hints::of_leaders(&self.shared.view, &answer);
        Ok(answer)
    }

    /// Whether one of the partitions has another leader by now.
    async fn has_moved(&self, leader: i32, led: &BTreeSet<(String, i32)>) -> bool {
        let topics = led.iter().map(|(name, _)| name.clone()).filter(|name| !name.is_empty()).collect();
        if self.refresh(&topics).await.is_err() {
            return false;
        }
        let view = self.shared.view.read();
        led.iter().any(|(name, partition)| view.is_sure(name) && view.leader(name, *partition) != leader)
    }

    async fn ask_each_group(&self, parts: Vec<RequestKind>) -> Answer {
        let ask = |part| {
            Box::pin(async move {
                match routing::target(&part) {
                    Target::Coordinator(key) => self.ask_coordinator(key, part).await,
                    _ => self.ask_any(part).await,
                }
            }) as BoxFuture<'_, _>
        };
        merged(all(parts.into_iter().map(ask).collect()).await)
    }

    async fn ask_coordinator(&self, key: CoordinatorKey, request: RequestKind) -> Answer {
        let known = self.shared.view.read().coordinator(&key);
        let known = match known {
            None => self.find_coordinator(&key).await?,
            known => known,
        };
        let Some(coordinator) = known else {
            // Any broker says that it is not the coordinator, in the answer's own terms.
            return self.ask_any(request).await;
        };
        let answer = if self.shared.home == Some(coordinator) {
            self.ask(coordinator, request).await?
        } else {
            let moved = || {
                let found = async { self.find_coordinator(&key).await.is_ok_and(|now| now != Some(coordinator)) };
                Box::pin(found) as BoxFuture<'_, bool>
            };
            self.ask_unless(coordinator, SILENCE, request, moved).await?
        };
        if leader_hints::is_not_coordinator(&answer) {
            self.shared.view.write().forget_coordinator(&key);
        }
        Ok(answer)
    }

    async fn find_coordinator(&self, key: &CoordinatorKey) -> Result<Option<i32>, TransportError> {
        let request =
            FindCoordinatorRequest { key_type: key.0, coordinator_keys: vec![key.1.clone()], ..Default::default() };
        let answer = Box::pin(self.ask_any(request.into())).await?;
        let found = matches!(&answer, ResponseKind::FindCoordinator(answer)
            if answer.coordinators.first().is_some_and(|found| found.error_code == 0));
        Ok(if found { self.shared.view.read().coordinator(key) } else { None })
    }

    /// Asks `broker`, and gives up when it is silent while another one has taken its place.
    async fn ask_unless<'a>(
        &'a self,
        broker: i32,
        mut patience: Duration,
        request: RequestKind,
        has_moved: impl Fn() -> BoxFuture<'a, bool> + Send,
    ) -> Answer {
        let mut asked: BoxFuture<'_, Answer> = Box::pin(self.ask(broker, request));
        let (backoff, mut checks) = (Backoff::new(patience, MAX_SILENCE), 0);
        loop {
            if let Ok(answer) = time::timeout(patience, &mut asked).await {
                return answer;
            }
            tokio::select! {
                biased;
                answer = &mut asked => return answer,
                moved = has_moved() => if moved {
                    self.shared.view.write().lost(broker);
                    return Err(gone(broker, "it does not respond, and another broker has replaced it"));
                }
            }
            checks += 1;
            patience = backoff.delay(checks);
        }
    }
}

fn gone(broker: i32, cause: &str) -> TransportError {
    TransportError::Connection { address: format!("broker {broker}"), cause: cause.to_owned() }
}

/// Whether a broker could not give its part of a response just now.
fn lacks_a_part(answer: &Answer) -> bool {
    match answer {
        Ok(ResponseKind::ListGroups(answer)) => matches!(
            ErrorCode::from_code_or_unknown(answer.error_code),
            ErrorCode::CoordinatorLoadInProgress | ErrorCode::CoordinatorNotAvailable
        ),
        Ok(_) => false,
        Err(error) => matches!(error, TransportError::Connection { .. }),
    }
}

/// Questions about the cluster, which another broker may be asked as well.
fn is_look_up(request: &RequestKind) -> bool {
    matches!(
        request,
        RequestKind::Metadata(_)
            | RequestKind::FindCoordinator(_)
            | RequestKind::DescribeConfigs(_)
            | RequestKind::DescribeCluster(_)
    )
}

/// The name of a topic that a request may name by its id alone.
fn named<'a>(view: &'a View, name: &'a str, id: Uuid) -> &'a str {
    match view.name_of(id) {
        Some(known) if name.is_empty() => known,
        _ => name,
    }
}

/// Topics of the request whose leaders are not known for sure.
fn unsure(view: &View, request: &RequestKind) -> BTreeSet<String> {
    let mut topics = BTreeSet::new();
    routing::partitions(request, |name, id, _| {
        let name = named(view, name, id);
        if !name.is_empty() && !view.is_sure(name) && !topics.contains(name) {
            topics.insert(name.to_owned());
        }
    });
    topics
}

/// The broker that leads all partitions of the request, if it is one.
fn only_leader(request: &RequestKind, leader: impl Fn(&str, Uuid, i32) -> i32) -> Option<i32> {
    let (mut first, mut same) = (None, true);
    routing::partitions(request, |name, id, partition| {
        let found = leader(name, id, partition);
        same &= *first.get_or_insert(found) == found;
    });
    same.then(|| first.unwrap_or(NOBODY))
}

/// All results, in their order; the futures run beside each other.
async fn all<T>(futures: Vec<BoxFuture<'_, T>>) -> Vec<T> {
    let mut running: Vec<_> = futures.into_iter().map(|future| (Some(future), None)).collect();
    std::future::poll_fn(|context| {
        let mut pending = false;
        for (future, result) in &mut running {
            if let Some(running) = future {
                match running.as_mut().poll(context) {
                    Poll::Ready(done) => (*future, *result) = (None, Some(done)),
                    Poll::Pending => pending = true,
                }
            }
        }
        if pending { Poll::Pending } else { Poll::Ready(()) }
    })
    .await;
    running.into_iter().filter_map(|(_, result)| result).collect()
}

/// One response out of several; the first failure fails all.
fn merged(answers: Vec<Answer>) -> Answer {
    let answers: Vec<ResponseKind> = answers.into_iter().collect::<Result<_, _>>()?;
    routing::merge(answers).ok_or(TransportError::Closed)
}
