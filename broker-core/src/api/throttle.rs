//! Throttles clients that exceed a quota (KIP-219). The response is sent immediately with a throttle time. The
//! connection reads no request during that time, so a client that ignores it is throttled too.

use std::future::poll_fn;
use std::pin::pin;

use levada_env::time::Duration;

use super::context::RequestContext;
use super::services::Services;
use levada_broker_security::{Quota, QuotaKind};

/// The longest pause for `request_percentage`, as in Kafka. It also delays heartbeats, which must not miss their sessions.
const MAX_REQUEST_PAUSE: Duration = Duration::from_secs(1);

/// The caller's quota.
pub(super) fn quota(services: &Services, ctx: &RequestContext, kind: QuotaKind) -> Option<Quota> {
    services.quotas.quota(kind, &ctx.principal, ctx.client_id.as_ref())
}

/// Counts `amount` against the caller's quota, and mutes its connection if needed. Returns the response's
/// `throttle_time_ms`.
pub(super) fn record(services: &Services, ctx: &RequestContext, kind: QuotaKind, amount: u64) -> Duration {
    let Some(quota) = quota(services, ctx, kind) else { return Duration::ZERO };
    let now = services.env.clock.now();
    let pause = services.quotas.record(quota, amount, now);
    let pause = if kind == QuotaKind::Request { pause.min(MAX_REQUEST_PAUSE) } else { pause };
    ctx.mute.extend_to(now + pause);
    pause
}

/// Like [`record`], for Produce and Fetch, whose responses also report a pause that `request_percentage` causes.
pub(super) fn record_bytes(services: &Services, ctx: &RequestContext, kind: QuotaKind, bytes: u64) -> Duration {
    record(services, ctx, kind, bytes).max(record(services, ctx, QuotaKind::Request, 0))
}

/// Whether to reject topic changes with THROTTLING_QUOTA_EXCEEDED, which the API has from `first_version` on (KIP-599).
pub(super) fn rejects_mutations(services: &Services, ctx: &RequestContext, first_version: i16) -> bool {
    ctx.api_version >= first_version && !record(services, ctx, QuotaKind::ControllerMutation, 0).is_zero()
}

/// Runs `work` and counts the time in which it occupies a thread against `request_percentage`. Waiting is free.
pub(super) async fn metered<T>(services: &Services, ctx: &RequestContext, work: impl Future<Output = T>) -> T {
    let (mut work, mut busy) = (pin!(work), Duration::ZERO);
    let done = poll_fn(|cx| {
        let start = services.env.clock.now();
        let polled = work.as_mut().poll(cx);
        busy += services.env.clock.now().saturating_duration_since(start);
        polled
    })
    .await;
    record(services, ctx, QuotaKind::Request, busy.as_nanos() as u64);
    done
}
