//! Envelope (key 58), version 0: how Levada's nodes talk to each other. Everybody else is refused.

use levada_wire::ErrorCode;
use levada_wire::messages::envelope::{EnvelopeRequest, EnvelopeResponse};

use super::context::RequestContext;
use super::services::Services;
use levada_broker_security::{Operation, Resource};

pub(super) async fn handle(services: &Services, ctx: &RequestContext, request: EnvelopeRequest) -> EnvelopeResponse {
    let is_allowed = || services.authorizer.allows(&ctx.principal, Operation::ClusterAction, Resource::CLUSTER);
    // A node that wants to join a cluster on its own machine has no secret yet. Where ACLs decide, they decide here too.
    let is_local = || {
        ctx.principal.is_anonymous()
            && ctx.client_address.is_some_and(|address| address.ip().to_canonical().is_loopback())
            && services.cluster.trusts_this_machine()
            && is_allowed()
    };
    if !ctx.is_node() && !is_local() {
        // A claim by another cluster stops this node, so the caller needs the right too.
        if is_allowed() {
            services.cluster.hear_stranger(&request.request_data);
        }
        let error_code = ErrorCode::ClusterAuthorizationFailed.code();
        return EnvelopeResponse { error_code, ..EnvelopeResponse::default() };
    }
    let answer = services.cluster.answer(&request.request_data, ctx.is_node()).await;
    EnvelopeResponse { response_data: Some(answer), error_code: 0 }
}
