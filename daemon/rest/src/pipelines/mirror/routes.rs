//! The handlers of `/v1/mirrors`.

use super::{checks, creation, cutover::Steps, definition::Definition};
use crate::{
    RestState,
    auth::audit,
    body,
    entity_tag::{IfMatch, TagHeaders},
    error::RestError,
    extract::{JsonBody, OptionalJsonBody, Params},
    pipelines::{
        Members,
        api::{Api, uninterrupted},
        checks::reject_errors,
        edit::{self, Edit},
        mirror_name::MirrorName,
        pause, removal, revision, settings, status,
    },
    v1::{
        CutoverCheckRequest, CutoverPlan, CutoverRequest, CutoverResult, Mirror, MirrorEdit, MirrorEditPlan,
        MirrorMigration, MirrorPlan, MirrorRemoval, MirrorRequest, MirrorSettings, MirrorSource, PipelineEditPlan,
    },
};
use axum::{
    Json,
    extract::State,
    http::{HeaderMap, StatusCode},
};
use levada_connect::herder::Precondition;
use serde_json::json;

type Result<T, E = RestError> = std::result::Result<T, E>;

/// The migrations that a response has.
const MAX_MIGRATIONS: usize = 50;

fn name(params: &Params) -> Result<MirrorName> {
    Ok(MirrorName::new(params.get(0))?)
}

fn members(rest: &RestState, params: &Params) -> Result<Members> {
    Members::of_mirror(rest, &name(params)?)
}

/// `POST /v1/mirrors`.
pub(crate) async fn create(
    State(rest): State<RestState>,
    headers: HeaderMap,
    JsonBody(body): JsonBody,
) -> Result<(StatusCode, HeaderMap, Json<MirrorPlan>)> {
    let request: MirrorRequest = body::typed(body)?;
    let mut definition = Definition::new(&request, rest.databases())?;
    if request.dry_run {
        return Ok((
            StatusCode::OK,
            audit::dry_run(true),
            Json(Box::pin(checks::examine(&rest, &mut definition)).await?),
        ));
    }
    uninterrupted(Box::pin(async move {
        let _changing = rest.mirrors.changing.lock().await;
        let mut plan = checks::examine(&rest, &mut definition).await?;
        reject_errors(&plan.findings)?;
        // Only a dry run's connectors become files, which need the salts in their keys (invariant 12).
        for connector in &mut plan.connectors {
            connector.config =
                connector.config.iter().map(|(key, value)| (settings::shown(key).to_owned(), value.clone())).collect();
        }
        if plan.exists {
            return Ok((StatusCode::OK, HeaderMap::new(), Json(plan)));
        }
        creation::create(&rest, &Api::new(&rest, &headers), &definition).await?;
        Ok((StatusCode::CREATED, HeaderMap::new(), Json(plan)))
    }))
    .await
}

/// `PATCH /v1/mirrors/{mirror}`.
pub(crate) async fn edit(
    State(rest): State<RestState>,
    params: Params,
    headers: HeaderMap,
    IfMatch(expected): IfMatch,
    JsonBody(body): JsonBody,
) -> Result<(HeaderMap, Json<MirrorEditPlan>)> {
    let (name, request) = (name(&params)?, body::typed::<MirrorEdit>(body)?);
    let shown = |plan: PipelineEditPlan| {
        Json(MirrorEditPlan { name: plan.name, effects: plan.effects, findings: plan.findings })
    };
    if request.dry_run {
        let plan = Box::pin(edit_of(&rest, &name, &request, &expected)?.examine(&rest)).await?;
        return Ok((audit::dry_run(true), shown(plan)));
    }

    uninterrupted(Box::pin(async move {
        let _changing = rest.mirrors.changing.lock().await;
        let edit = edit_of(&rest, &name, &request, &expected)?;
        let plan = Box::pin(edit.examine(&rest)).await?;
        reject_errors(&plan.findings)?;
        edit.apply(&rest, &Api::new(&rest, &headers)).await?;
        Ok((HeaderMap::new(), shown(plan)))
    }))
    .await
}

/// Translates a mirror's settings into an edit of its two connectors.
fn edit_of(rest: &RestState, name: &MirrorName, request: &MirrorEdit, expected: &Precondition) -> Result<Edit> {
    let members = Members::of_mirror(rest, name)?;
    let (source, sink) = members.mirror_configs()?;
    let (of_source, of_sink) = settings::patches(&request.settings)?;
    let of_source = settings::in_stored_spelling(of_source, &source);
    if request.based_on.as_ref().is_some_and(|seen| *seen != json!(settings::stored(&source, &sink))) {
        let text = format!("the settings of mirror {name} were changed meanwhile; begin the edit again");
        return Err(RestError::new(StatusCode::CONFLICT, text));
    }
    revision::check(&members, expected)?;

    let required_patterns =
        settings::required_patterns(&source, &settings::apply(source.clone(), &of_source), &request.settings);
    let is_conditional = request.based_on.is_some() || matches!(expected, Precondition::OneOf(_));
    let patches = [(name.source(), of_source), (name.sink(), of_sink)].into();
    Edit::new(rest, members, patches, required_patterns, is_conditional)
}

/// `PUT /v1/mirrors/{mirror}/pause`. Unlike the pause of a pipeline, it includes the source.
pub(crate) async fn pause(State(rest): State<RestState>, params: Params, headers: HeaderMap) -> Result<StatusCode> {
    let members = members(&rest, &params)?;
    members.mirror_configs()?;

    let api = Api::new(&rest, &headers);
    let connectors = members.connector_names();
    uninterrupted(Box::pin(async move { pause::pause(&api, &connectors).await })).await?;
    Ok(StatusCode::ACCEPTED)
}

/// `PUT /v1/mirrors/{mirror}/resume`.
pub(crate) async fn resume(State(rest): State<RestState>, params: Params, headers: HeaderMap) -> Result<StatusCode> {
    let members = members(&rest, &params)?;
    members.mirror_configs()?;

    let api = Api::new(&rest, &headers);
    uninterrupted(Box::pin(async move { pause::resume(&api, &members).await })).await?;
    Ok(StatusCode::ACCEPTED)
}

/// `GET /v1/mirrors/{mirror}/settings`.
pub(crate) async fn settings(
    State(rest): State<RestState>,
    params: Params,
) -> Result<(TagHeaders, Json<MirrorSettings>)> {
    let members = members(&rest, &params)?;
    let (source, sink) = members.mirror_configs()?;
    Ok((revision::headers(&members), Json(settings::stored(&source, &sink))))
}

/// `GET /v1/mirrors/{mirror}/migrations`, newest first.
pub(crate) async fn migrations(State(rest): State<RestState>, params: Params) -> Result<Json<Vec<MirrorMigration>>> {
    let (name, mut all) = (name(&params)?, Vec::new());
    Members::of_mirror(&rest, &name)?;
    for (table, copy) in edit::copies(&rest, &name.source()).await? {
        let own = copy.migrations.into_iter();
        all.extend(own.map(|one| MirrorMigration { table: table.clone(), at_ms: one.at_ms, text: one.text }));
    }
    all.sort_by_key(|migration| std::cmp::Reverse(migration.at_ms));
    all.truncate(MAX_MIGRATIONS);
    Ok(Json(all))
}

/// `DELETE /v1/mirrors/{mirror}`.
pub(crate) async fn remove(
    State(rest): State<RestState>,
    params: Params,
    headers: HeaderMap,
    IfMatch(expected): IfMatch,
) -> Result<Json<MirrorRemoval>> {
    let name = name(&params)?;
    uninterrupted(Box::pin(async move {
        let _changing = rest.mirrors.changing.lock().await;
        let members = Members::of_mirror(&rest, &name)?;
        revision::check(&members, &expected)?;

        let api = Api::new(&rest, &headers);
        let done = Box::pin(removal::remove(&rest, &api, &members, removal::Terms::MirrorRoute)).await?;
        Ok(Json(MirrorRemoval { name: name.to_string(), leftovers: done.leftovers() }))
    }))
    .await
}

/// `GET /v1/mirrors`.
pub(crate) async fn list(State(rest): State<RestState>, headers: HeaderMap) -> Json<Vec<Mirror>> {
    let api = Api::new(&rest, &headers);
    let mut mirrors = Vec::new();
    for members in Members::all(&rest).into_iter().filter_map(Members::into_mirror) {
        mirrors.push(Box::pin(status::of_mirror(&rest, &api, &members)).await);
    }
    Json(mirrors)
}

/// `GET /v1/mirrors/{mirror}`.
pub(crate) async fn get(
    State(rest): State<RestState>,
    params: Params,
    headers: HeaderMap,
) -> Result<(TagHeaders, Json<Mirror>)> {
    let members = members(&rest, &params)?;
    let mirror = Box::pin(status::of_mirror(&rest, &Api::new(&rest, &headers), &members)).await;
    Ok((revision::headers(&members), Json(mirror)))
}

/// `GET /v1/mirrors/{mirror}/source`. It asks the database, so it also has the slot's size while the source is not running.
pub(crate) async fn source(State(rest): State<RestState>, params: Params) -> Result<Json<MirrorSource>> {
    let config = members(&rest, &params)?.existing_source()?.config.clone();
    let origin = rest.databases().source(&config)?;
    let survey = rest.herder.inspect(&config, move |config| origin.survey(config)).await?;
    Ok(Json(MirrorSource {
        slot_bytes: survey.slot_bytes,
        tables: survey.tables.iter().map(checks::planned).collect(),
    }))
}

fn cutover_steps(rest: RestState, params: &Params, headers: &HeaderMap) -> Result<Steps> {
    let api = Api::new(&rest, headers);
    Steps::new(rest, api, name(params)?)
}

/// `GET /v1/mirrors/{mirror}/cutover`.
pub(crate) async fn cutover_plan(
    State(rest): State<RestState>,
    params: Params,
    headers: HeaderMap,
) -> Result<Json<CutoverPlan>> {
    Box::pin(cutover_steps(rest, &params, &headers)?.plan(None)).await.map(Json)
}

/// `POST /v1/mirrors/{mirror}/cutover/check`.
pub(crate) async fn check_cutover(
    State(rest): State<RestState>,
    params: Params,
    headers: HeaderMap,
    JsonBody(body): JsonBody,
) -> Result<Json<CutoverPlan>> {
    let (steps, request) = (cutover_steps(rest, &params, &headers)?, body::typed::<CutoverCheckRequest>(body)?);
    Box::pin(steps.plan(Some(&request.verification))).await.map(Json)
}

/// `POST /v1/mirrors/{mirror}/cutover`.
pub(crate) async fn cut_over(
    State(rest): State<RestState>,
    params: Params,
    headers: HeaderMap,
    OptionalJsonBody(body): OptionalJsonBody,
) -> Result<Json<CutoverResult>> {
    let steps = cutover_steps(rest, &params, &headers)?;
    let request = body::typed::<Option<CutoverRequest>>(body.unwrap_or_default())?.unwrap_or_default();
    uninterrupted(Box::pin(async move { steps.cut_over(&request).await.map(Json) })).await
}
