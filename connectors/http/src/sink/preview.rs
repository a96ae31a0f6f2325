//! The requests that some records would become. Nothing is sent, and no token is fetched.

use super::{
    config::Settings,
    origins::Origins,
    plan::Plan,
    send::{End, Sender},
};
use levada_connector_api::{PlannedWrite, Result, SinkRecord, config::HIDDEN};
use levada_connector_support::preview::text_or_size;
use levada_http::{Auth, Call, is_credential_name, shown};
use reqwest::{Method, Url};

/// Batches are those of one `put` with exactly these records. Bodies are shown uncompressed.
pub(super) fn requests(mut settings: Settings, records: &[SinkRecord]) -> Result<Vec<PlannedWrite>> {
    let is_compressed = std::mem::take(&mut settings.gzip);
    let Plan { lanes, mut bad, stop, .. } = Plan::new(&settings, &mut Origins::default(), records)?;
    let sender = Sender::new(settings)?;
    let mut writes = Vec::new();
    for mut request in lanes.into_iter().flatten() {
        while !request.records.is_empty() {
            match sender.call(&request, records) {
                Ok(call) => {
                    let auth = &sender.settings.client.auth;
                    let (url, records) = (url(&call.url, auth), std::mem::take(&mut request.records));
                    writes.push(PlannedWrite::new(records, &url, message(&call, &url, auth, is_compressed)));
                }
                Err(End::Bad(rejected)) => {
                    request.records.retain(|index| rejected.iter().all(|(other, _)| other != index));
                    bad.extend(rejected);
                }
                Err(End::Failed(error)) => return Err(error),
                Err(End::Done | End::Later(..)) => break,
            }
        }
    }
    writes.extend(bad.into_iter().chain(stop).map(|(index, error)| PlannedWrite::rejected(index, error.message)));
    writes.sort_by_key(|write| write.records.first().copied());
    Ok(writes)
}

fn url(url: &Url, auth: &Auth) -> String {
    let redacted = |parameter: &str| match parameter.split_once('=') {
        Some((name, _)) if is_credential_name(name) => format!("{name}={HIDDEN}"),
        _ => parameter.to_owned(),
    };
    let mut parameters: Vec<_> = url.query().into_iter().flat_map(|query| query.split('&')).map(redacted).collect();
    if let Auth::Parameter(name, _) = auth {
        parameters.push(format!("{name}={HIDDEN}"));
    }
    if parameters.is_empty() { shown(url) } else { format!("{}?{}", shown(url), parameters.join("&")) }
}

fn message(call: &Call, url: &str, auth: &Auth, is_compressed: bool) -> String {
    let mut lines = vec![format!("{} {url}", call.method)];
    for (name, value) in &call.headers {
        let is_secret =
            value.is_sensitive() || name == crate::standard_webhooks::SIGNATURE || is_credential_name(name.as_str());
        let value = if is_secret { HIDDEN.into() } else { String::from_utf8_lossy(value.as_bytes()) };
        lines.push(format!("{name}: {value}"));
    }
    match auth {
        Auth::Header(name, _) => lines.push(format!("{name}: {HIDDEN}")),
        Auth::Oauth(_) => lines.push(format!("authorization: {HIDDEN}")),
        Auth::None | Auth::Parameter(..) => {}
    }
    if is_compressed && call.method != Method::DELETE {
        lines.push("content-encoding: gzip".to_owned());
    }
    if !call.body.is_empty() {
        lines.extend([String::new(), text_or_size(&call.body)]);
    }
    lines.join("\n")
}
