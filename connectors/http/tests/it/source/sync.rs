//! `preset=sync`: what is repeated, what is requested, and what is reported.

use super::world::*;
use crate::server::{Reply, Server};
use levada_connector_api::testkit::{Offsets, SourceRun};
use serde_json::json;
use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

fn sync(server: &Server, more: &[(&str, &str)], offsets: &Offsets) -> SourceRun {
    run(OWN, &server.url, &[&SYNC, more].concat(), offsets).unwrap()
}

#[test]
fn a_restart_repeats_nothing_and_a_crash_loses_no_reverted_change() {
    const OPEN: &str = r#"{"id":1,"state":"open"}"#;
    const PAID: &str = r#"{"id":1,"state":"paid"}"#;
    let record = Arc::new(Mutex::new(OPEN));
    let served = Arc::clone(&record);
    let server = Server::start(move |_, _| Reply::new(200, format!("[{}]", served.lock().unwrap())));
    let offsets = Offsets::default();
    assert_eq!(poll_requests(&mut sync(&server, &[], &offsets), &server, 4), [OPEN]);

    let mut task = sync(&server, &[], &offsets);
    assert_eq!(poll_requests(&mut task, &server, 4), [""; 0]);

    // The change is delivered, but the offset after it is not committed.
    *record.lock().unwrap() = PAID;
    while task.poll().unwrap().is_empty() {
        task.commit().unwrap();
    }

    *record.lock().unwrap() = OPEN;
    assert_eq!(poll_requests(&mut sync(&server, &[], &offsets), &server, 4), [OPEN]);
}

#[test]
fn records_beyond_the_limit_are_repeated_and_reported() {
    let server = Server::start(|_, _| Reply::new(200, "[1,2,3]"));
    let mut task = sync(&server, &[("sync.records.kept", "2")], &Offsets::default());

    assert_eq!(poll_requests(&mut task, &server, 4)[..5], ["1", "2", "3", "3", "3"]);
    assert_eq!(reports(&task), ["repeated_records Note"]);
}

#[test]
fn a_sorted_list_is_read_down_to_the_watermark() {
    let server = Server::start(|request, _| {
        let page: i64 = request.parameter("page").map_or(1, |page| page.parse().unwrap());
        Reply::new(200, if page > 5 { "[]".to_owned() } else { format!(r#"[{{"at":{}}}]"#, 9000 - page * 1000) })
    });
    let keys = [("pagination.mode", "page"), ("sync.watermark.pointer", "/at"), ("sync.newest.first", "true")];

    assert_eq!(poll_requests(&mut sync(&server, &keys, &Offsets::default()), &server, 18).len(), 5);
    let paths: Vec<_> = server.received().into_iter().map(|request| request.path).collect();
    assert_eq!(paths[13..18], ["/?page=6", "/", "/?page=2", "/", "/?page=2"]);
}

#[test]
fn the_watermark_passes_neither_unread_records_nor_the_present() {
    let keys = [("record.pointer", "/items"), ("sync.watermark.pointer", "/at"), ("sync.watermark.param", "since")];
    for (member, last_page, since, expected) in [
        (r#""has_more":false"#, "", Some("700"), None),
        (r#""has_more":true"#, "", None, Some("unread_pages Degraded")),
        (r#""total":9"#, "size(value.body.items) < 5", Some("700"), None),
        (r#""errors":["shard"]"#, "", None, Some("error_in_response Degraded")),
    ] {
        let body = format!(r#"{{"items":[{{"id":1,"at":1000}},{{"id":2,"at":99999999999}}],{member}}}"#);
        let server = Server::start(move |_, _| Reply::new(200, body.clone()));
        let mut task =
            sync(&server, &[&keys[..], &[("response.last.page.if", last_page)]].concat(), &Offsets::default());

        assert_eq!(poll_requests(&mut task, &server, 3).len(), 2);
        assert_eq!(server.received()[2].parameter("since").as_deref(), since, "{member}");
        assert_eq!(reports(&task), expected.as_slice());
    }
}

#[test]
fn an_expired_cursor_starts_the_pass_again() {
    let server = Server::start(|request, before| match request.parameter("cursor") {
        None => Reply::new(200, format!(r#"{{"items":[1],"next":{before}}}"#)),
        Some(_) if before == 1 => Reply::new(410, "expired"),
        Some(cursor) if cursor == "2" => Reply::new(200, r#"{"ok":false,"error":"invalid_cursor"}"#),
        Some(_) => Reply::new(200, r#"{"items":[2]}"#),
    });

    assert_eq!(poll_requests(&mut sync(&server, &CURSOR, &Offsets::default()), &server, 12), ["1", "2"]);
}

const CURSOR: [(&str, &str); 4] = [
    ("pagination.mode", "cursor"),
    ("pagination.pointer", "/next"),
    ("record.pointer", "/items"),
    ("retry.backoff.ms", "0"),
];

/// A list of three pages. `last` responds for the third one.
fn three_pages(last: impl Fn() -> Reply + Send + Sync + 'static) -> Server {
    Server::start(move |request, _| match request.parameter("cursor").as_deref() {
        None => Reply::new(200, r#"{"items":[1],"next":"b"}"#),
        Some("b") => Reply::new(200, r#"{"items":[2],"next":"c"}"#),
        Some(_) => last(),
    })
}

#[test]
fn a_failure_is_reported_until_a_pass_gets_past_its_page() {
    // Both responses restart the pass. With this number of failures, the source then reaches the page again.
    for (status, failures) in [(200, 6), (410, 2)] {
        let attempts = AtomicUsize::new(0);
        let server = three_pages(move || {
            let has_recovered = attempts.fetch_add(1, Ordering::Relaxed) >= failures;
            if has_recovered { Reply::new(200, r#"{"items":[3]}"#) } else { Reply::new(status, r#"{"error":"no"}"#) }
        });
        let mut task = sync(&server, &CURSOR, &Offsets::default());

        // A poll without a wait takes at most one response, so each state of the health is seen.
        let mut states = Vec::new();
        let mut records = 0;
        while records < 3 {
            records += task.task.poll(Duration::ZERO).unwrap().records.len();
            states.push(reports(&task).iter().any(|report| report.ends_with("Stalled")));
        }

        states.dedup();
        assert_eq!(states, [false, true, false], "{status}");
    }
}

#[test]
fn restarting_a_pass_does_not_renew_the_retries() {
    let server = three_pages(|| Reply::new(200, r#"{"error":"no"}"#));
    let mut task = sync(&server, &[&CURSOR[..], &[("max.retries", "7")]].concat(), &Offsets::default());

    let error = task.take_error().to_string();
    assert!(error.contains("max.retries=7"), "{error}");
    assert_eq!(server.received().iter().filter(|request| request.path == "/?cursor=c").count(), 8);
}

#[test]
fn contradictory_keys_are_rejected_by_name() {
    let server = Server::start(|_, _| Reply::new(200, "[]"));
    for (key, named) in [
        (("sync.watermark.param", "since"), "sync.watermark.pointer"),
        (("pagination.mode", "window"), "pagination.mode"),
        (("response.retry.if", "value.status =="), "response.retry.if"),
    ] {
        let error = run(OWN, &server.url, &[SYNC[0], key], &Offsets::default()).err().unwrap();
        assert!(error.to_string().contains(named), "{error}");
    }
}

const WATERMARK: [(&str, &str); 3] =
    [("record.pointer", "/items"), ("sync.watermark.pointer", "/at"), ("sync.watermark.param", "since")];

#[test]
fn an_outage_with_status_200_confirms_no_watermark() {
    for outage in ["", r#"{"message":"back soon"}"#, r#"{"items":[]}"#] {
        let server = Server::start(move |request, before| match request.parameter("page").as_deref() {
            _ if (1..8).contains(&before) => Reply::new(200, outage),
            None => Reply::new(200, r#"{"items":[{"at":9000}]}"#),
            Some("2") => Reply::new(200, r#"{"items":[{"at":1000}]}"#),
            Some(_) => Reply::new(200, r#"{"items":[]}"#),
        });
        let mut task = sync(&server, &[&WATERMARK[..], &[("pagination.mode", "page")]].concat(), &Offsets::default());

        assert_eq!(poll_requests(&mut task, &server, 14).last().unwrap(), r#"{"at":1000}"#, "{outage}");
    }
}

#[test]
fn a_second_page_that_is_ignored_or_withheld_keeps_the_watermark() {
    for mode in ["page", "offset", "last-record", "cursor"] {
        let server = Server::start(|request, _| match request.parameter("cursor") {
            None => Reply::new(200, r#"{"items":[{"at":9000},{"at":8000,"next":2}],"next":2}"#),
            Some(_) => Reply::new(200, r#"{"message":"quota used"}"#),
        });
        let paging = [("pagination.mode", mode), ("pagination.pointer", "/next")];
        let mut task = sync(&server, &[&WATERMARK[..], &paging].concat(), &Offsets::default());
        poll_requests(&mut task, &server, 8);

        assert_eq!(server.received()[7].parameter("since"), None, "{mode}");
        assert_eq!(reports(&task).last().unwrap(), "unread_pages Degraded", "{mode}");
    }
}

#[test]
fn another_query_discards_the_watermark_but_another_credential_does_not() {
    for (changed, since) in [
        (("http.request.parameters", "state=open&api_key=new"), Some("8700")),
        (("http.request.parameters", "state=all&api_key=old"), None),
        (("http.request.body", "{}"), None),
        (("sync.watermark.pointer", "/created"), None),
        (("sync.watermark.start", "5"), Some("5")),
    ] {
        let server = Server::start(|_, _| Reply::new(200, r#"{"items":[{"at":9000}]}"#));
        let offsets = Offsets::default();
        let mut keys = [&WATERMARK[..], &[("http.request.parameters", "state=open&api_key=old")]].concat();
        poll_requests(&mut sync(&server, &keys, &offsets), &server, 3);

        keys.extend([changed, ("http.request.headers", "X-Run:second")]);
        poll_requests(&mut sync(&server, &keys, &offsets), &server, 3);

        let first = server.received().into_iter().find(|request| request.header("x-run") == "second").unwrap();
        assert_eq!(first.parameter("since").as_deref(), since, "{changed:?}");
    }
}

#[test]
fn an_error_with_status_200_shows_no_token_of_the_url() {
    let server = Server::start(|request, _| Reply::new(200, format!(r#"{{"error":"no {}"}}"#, request.path)));
    let mut task = run(OWN, &format!("{}/T0a1B2c3D4e5F6g7H8", server.url), &SYNC, &Offsets::default()).unwrap();
    poll_requests(&mut task, &server, 2);

    let message = &task.context.diagnostics()[0].message;
    assert!(message.contains("no /[hidden]"), "{message}");
}

#[test]
fn records_that_are_unread_or_have_no_key_are_reported() {
    for (body, expected) in [
        (r#"{"items":[1],"total_count":3,"url":"?page=2"}"#, Some("unread_pages Degraded")),
        (r#"{"items":[1],"total_count":2,"url":"?page=2"}"#, None),
        (r#"{"items":[1],"offset":"itrA/recB"}"#, Some("unread_pages Degraded")),
        (r#"{"items":[1],"end_of_stream":false}"#, Some("unread_pages Degraded")),
        (r#"{"results":[{"id":1}]}"#, Some("missed_records Degraded")),
        (r#"{"items":[{"ts":1}]}"#, Some("Note")),
    ] {
        let server = Server::start(move |request, _| {
            Reply::new(200, if request.path == "/" { body } else { r#"{"items":[2],"total_count":3}"# })
        });
        let keys = [WATERMARK[0], ("pagination.mode", "next-url"), ("pagination.pointer", "/url")];
        let mut task = sync(&server, &keys, &Offsets::default());
        poll_requests(&mut task, &server, 4);

        let report = reports(&task).pop();
        assert_eq!(report.is_some(), expected.is_some(), "{body}");
        assert!(report.unwrap_or_default().ends_with(expected.unwrap_or_default()), "{body}");
    }
}

#[test]
fn a_server_may_reject_the_page_after_the_last() {
    for (body, header, last_page) in [
        (r#"{"items":[2],"next":null}"#, "x-other", ""),
        (r#"{"items":[2]}"#, "x-wp-totalpages", ""),
        (r#"{"items":[2]}"#, "x-other", "value.status == 404"),
    ] {
        let server = Server::start(move |request, _| match request.parameter("page").as_deref() {
            None => Reply::new(200, r#"{"items":[1]}"#).header(header, 2),
            Some("2") => Reply::new(200, body).header(header, 2),
            Some(_) => Reply::new(404, "no such page"),
        });
        let keys = [WATERMARK[0], ("pagination.mode", "page"), ("response.last.page.if", last_page)];
        let mut task = sync(&server, &keys, &Offsets::default());

        assert_eq!(poll_requests(&mut task, &server, 15), ["1", "2"]);
        assert_eq!(reports(&task), [""; 0]);
    }
}

#[test]
fn a_numeric_start_keeps_the_watermark_numeric() {
    let server = Server::start(|_, _| Reply::new(200, r#"{"items":[{"at":"2024-02-29T12:05:00Z"}]}"#));
    let keys = [&WATERMARK[..], &[("sync.watermark.start", "1332034771")]].concat();
    poll_requests(&mut sync(&server, &keys, &Offsets::default()), &server, 3);

    assert_eq!(server.received()[2].parameter("since").unwrap(), "1709208000");
}

#[test]
fn a_token_that_the_server_copies_into_a_link_is_no_part_of_the_position() {
    let server = Server::start(|_, _| Reply::new(200, "[1]").header("link", "<?access_token=hush&page=2>; rel=next"));
    let keys = [("pagination.mode", "link"), ("auth.type", "bearer"), ("bearer.token", "hush")];
    poll_requests(&mut sync(&server, &keys, &Offsets::default()), &server, 3);

    let second = server.received().into_iter().find(|request| request.path != "/").unwrap();
    assert_eq!(second.path, "/?page=2");
    assert_eq!(second.header("authorization"), "Bearer hush");
}

#[test]
fn endless_empty_pages_are_reported() {
    let server = Server::start(|_, before| Reply::new(200, format!(r#"{{"items":[],"next":{before}}}"#)));
    let keys = [WATERMARK[0], ("pagination.mode", "cursor"), ("pagination.pointer", "/next")];
    let mut task = sync(&server, &keys, &Offsets::default());

    poll_requests(&mut task, &server, 52);
    assert_eq!(reports(&task), ["unread_pages Degraded"]);
}

#[test]
fn capped_pages_behind_the_watermark_are_reported_across_a_restart() {
    let server = Server::start(|request, _| match request.parameter("page") {
        None => Reply::new(200, r#"{"items":[{"id":1,"at":9000}]}"#),
        Some(_) if request.parameter("since").is_some() => Reply::new(200, r#"{"items":[]}"#),
        Some(_) => Reply::new(200, r#"{"items":[{"id":2,"at":1000}]}"#),
    });
    let keys = [&WATERMARK[..], &[("pagination.mode", "page"), ("pagination.size", "9")]].concat();
    let offsets = Offsets::default();

    for _ in 0..2 {
        let mut task = sync(&server, &keys, &offsets);
        poll_requests(&mut task, &server, 6);
        assert_eq!(reports(&task), ["unread_pages Degraded"]);
    }
}

#[test]
fn the_watermark_waits_for_as_long_as_pages_shift() {
    const SKIPPED: &str = r#"{"id":"skipped","at":100}"#;
    const NEWEST: &str = r#"{"id":"newest","at":1000}"#;

    // While the list shifts, each first page has a record that is deleted before the second page is read.
    for passing_time in [100, 2000] {
        let is_shifting = Arc::new(AtomicBool::new(true));
        let served = Arc::clone(&is_shifting);
        let server = Server::start(move |request, before| {
            let body = match request.parameter("cursor") {
                Some(_) => format!(r#"{{"items":[{NEWEST}]}}"#),
                None if served.load(Ordering::Relaxed) => {
                    let at = if before == 0 { 100 } else { passing_time };
                    format!(r#"{{"items":[{{"id":{before},"at":{at}}}],"next":1}}"#)
                }
                None => format!(r#"{{"items":[{SKIPPED}],"next":1}}"#),
            };
            Reply::new(200, body)
        });
        let has_watermark = || server.received().iter().any(|request| request.parameter("since").is_some());
        let keys = [&WATERMARK[..], &CURSOR, &[("request.interval.ms", "0")]].concat();
        let mut task = with_preset("sync", &server.url, &keys, &Offsets::default());

        poll_requests(&mut task, &server, 30);
        assert!(!has_watermark());
        assert!(task.context.diagnostics()[0].message.contains("the watermark waits"));

        is_shifting.store(false, Ordering::Relaxed);
        assert!(poll_requests(&mut task, &server, 14).contains(&SKIPPED.to_owned()));
        assert!(has_watermark());
        assert_eq!(reports(&task), [""; 0]);
    }
}

#[test]
fn new_records_and_changes_in_place_do_not_hold_up_the_watermark() {
    let server = Server::start(|request, before| {
        let body = if request.parameter("cursor").is_none() {
            json!({"items": [{"id": "busy", "at": 1000 + before}], "next": 1})
        } else {
            json!({"items": (0..=before).map(|id| json!({"id": id, "at": 1000 + id})).collect::<Vec<_>>()})
        };
        Reply::new(200, body.to_string())
    });
    let keys = [&WATERMARK[..], &CURSOR].concat();
    poll_requests(&mut with_preset("sync", &server.url, &keys, &Offsets::default()), &server, 5);

    assert_eq!(server.received()[4].parameter("since").unwrap(), "701");
}

#[test]
fn the_unconfirmed_watermark_of_an_earlier_release_stays_reported() {
    let server = Server::start(|_, _| Reply::new(200, r#"{"items":[{"id":1,"at":1000}]}"#));
    let candidate = json!({"watermark": "700", "rank": 1_000_000, "checksum": 5, "passes": 1});
    let offset = json!({"watermark": "600", "sync.pass": {"unconfirmed": "600", "candidate": candidate}});
    let offsets = Offsets::default();
    offsets.set(json!({"url": server.url}).as_object().unwrap(), offset.as_object().unwrap().clone());

    for _ in 0..2 {
        let mut task = sync(&server, &WATERMARK, &offsets);
        poll_requests(&mut task, &server, 4);
        assert_eq!(reports(&task), ["missed_records Note"]);
    }
}
