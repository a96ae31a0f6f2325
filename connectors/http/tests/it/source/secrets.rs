//! Secrets in a source's URL stay out of its offsets and its errors.

use super::world::*;
use crate::server::{Reply, Server};
use levada_connector_api::{
    SourceTaskContext,
    testkit::{Offsets, SourceContext, SourceRun},
};
use serde_json::json;
use std::sync::Arc;

fn stored(offsets: &Offsets) -> String {
    json!(SourceContext::new(offsets.clone()).stored_offsets().unwrap()).to_string()
}

/// Has the pages 1 to 9, and repeats the request's URL in the link to the next one.
fn server() -> Server {
    Server::start(|received, _| {
        let (start, page) = received.path.split_once("&p=").unwrap_or((&received.path, "1"));
        let page: u32 = page.parse().unwrap();
        let reply = Reply::new(200, format!("[{page}]"));
        if page < 9 { reply.header("link", format!("<{start}&p={}>; rel=next", page + 1)) } else { reply }
    })
}

const LINK: (&str, &str) = ("pagination.mode", "link");

#[test]
fn an_old_offset_is_migrated_and_survives_a_rotated_key() {
    let (server, offsets) = (server(), Offsets::default());
    let url = |key: &str| format!("{}/a?api_key={key}", server.url);
    let object = |json: serde_json::Value| json.as_object().unwrap().clone();
    offsets.set(&object(json!({"url": url("hush-1")})), object(json!({"offset": url("hush-1") + "&p=3"})));
    offsets.set(&object(json!({"url": "http://u:hush-0@former/"})), object(json!({"offset": "7"})));
    let mut first = run(OWN, &url("hush-1"), &[LINK], &offsets).unwrap();
    assert!(offsets.len() == 2 && !stored(&offsets).contains("hush"), "{}", stored(&offsets));
    assert_eq!(first.take_texts(1), ["3"]);
    first.commit().unwrap();
    first.stop();
    assert!(!stored(&offsets).contains("hush"), "{}", stored(&offsets));
    assert_eq!(run(OWN, &url("hush-2"), &[LINK], &offsets).unwrap().take_texts(1), ["4"]);
    assert_eq!(server.received().last().unwrap().path, "/a?api_key=hush-2&p=4");
    let other = format!("{}/b?api_key=hush-2", server.url);
    assert_eq!(run(OWN, &other, &[LINK], &offsets).unwrap().take_texts(1), ["1"], "another URL starts over");
}

#[test]
fn a_config_providers_value_is_not_stored_and_may_change() {
    let (server, offsets) = (server(), Offsets::default());
    for (secret, page) in [("hush-1", "1"), ("hush-2", "2")] {
        let url = |secret: &str| format!("{}/bot{secret}/a?c={secret}", server.url);
        let (context, mut task) = (SourceContext::new(offsets.clone()), connector(OWN).task());
        context.set_unresolved_value("url", &url("${env:BOT}"));
        task.start(Arc::clone(&context) as _, config(OWN, &url(secret), &[LINK])).unwrap();
        let batches = std::iter::repeat_with(|| task.poll(std::time::Duration::from_secs(1)).unwrap());
        let mut batch = batches.take(60).find(|batch| !batch.records.is_empty()).unwrap();
        assert_eq!(texts(&batch.records)[0].1, page);
        assert!(server.received().last().unwrap().path.starts_with(&format!("/bot{secret}/a?c={secret}")));
        let checkpoint = batch.checkpoints.remove(0);
        offsets.set(&checkpoint.partition, checkpoint.offset);
        assert!(offsets.len() == 1 && !stored(&offsets).contains("hush"), "{}", stored(&offsets));
    }
}

#[test]
fn an_echoed_request_has_no_secret_in_the_error() {
    let server = Server::start(|received, _| {
        Reply::new(400, format!("{} {} {}", received.path, received.header("x-token"), received.body))
    });
    let url = format!("{}/hush0hush1hush2hush3?sig=hush%2Furl", server.url);
    let keys = [
        ("http.request.method", "POST"),
        ("http.request.headers", "X-Token:hush-header"),
        ("http.request.body", r#"{"password":"hush-body"}"#),
    ];
    let error =
        SourceRun::start(&mut *connector(OWN), config(OWN, &url, &keys), &Offsets::default()).unwrap().take_error();
    assert!(error.message.contains("400") && !error.message.contains("hush"), "{error}");
}
