//! The cases of the contract in which the network, the permissions or the settings are at fault.

use crate::{
    contract::{downloaded, kind, large, listed, only_new, put, uploaded},
    emulator::Emulator,
    mock::{self, Message},
};
use bytes::Bytes;
use levada_clouds::Cloud;
use levada_store::{Access, ErrorKind, NextPage, Outage, Permission, Store, WriteOptions};
use serde_json::json;
use std::{
    collections::HashSet,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

/// The outcomes of listing, writing, reading, deleting and inspecting.
fn outcomes(store: &dyn Store) -> [Option<ErrorKind>; 5] {
    [
        kind(store.list(&(), "", &NextPage::After(String::new()))),
        kind(put(store, "wrong", b"x")),
        kind(store.read(&(), "wrong", 0..1)),
        kind(store.delete(&(), "wrong")),
        kind(store.head(&(), "wrong")),
    ]
}

pub(crate) fn lost_responses_corrupt_nothing(emulator: &Emulator) {
    // The store executes every request, but the first response to each is lost. Ids in the query change between attempts.
    let losses = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&losses);
    let mut seen = HashSet::new();
    let store = emulator.through(move |request, forward| {
        let path = request.target().split('?').next().unwrap().to_owned();
        let is_new =
            seen.insert((request.method().to_owned(), path, request.body.len(), crc32c::crc32c(&request.body)));
        let response = forward(request);
        counter.fetch_add(usize::from(is_new), Ordering::Relaxed);
        (!is_new).then_some(response)
    });

    let created = kind(store.put(&(), "lost/small", &Bytes::from("small"), &[], &only_new()));
    assert!(matches!(created, None | Some(ErrorKind::Exists)), "{created:?}");
    assert_eq!(emulator.read_by_vendor("lost/small"), b"small");

    let completed = kind(uploaded(&*store, "lost/large", &large(5)).complete(&(), true));
    assert!(matches!(completed, None | Some(ErrorKind::Exists | ErrorKind::UploadLost)), "{completed:?}");
    assert!(emulator.read_by_vendor("lost/large") == large(5));

    store.delete(&(), "lost/small").unwrap();
    assert_eq!(listed(&*store, "lost/").len(), 1);
    assert!(losses.load(Ordering::Relaxed) >= 6);
}

pub(crate) fn a_lost_session_is_repeated_if_the_content_is_at_hand(emulator: &Emulator) {
    let mut is_first = true;
    let store = emulator.through(move |request, forward| {
        // Only GCS has sessions.
        let is_lost = request.target().contains("upload_id=") && std::mem::take(&mut is_first);
        Some(if is_lost { Message::response(410, &[], "") } else { forward(request) })
    });

    store.put(&(), "session", &Bytes::from("small"), &[], &only_new()).unwrap();
    assert_eq!(emulator.read_by_vendor("session"), b"small");
}

pub(crate) fn a_read_resumes_where_the_connection_broke(emulator: &Emulator) {
    let content = large(6).slice(..300_000);
    put(&*emulator.store(), "broken", &content).unwrap();
    let object = listed(&*emulator.store(), "broken").remove(0);

    // Only every third response is complete.
    let mut responses = 0;
    let store = emulator.through(move |request, forward| {
        let mut response = forward(request);
        responses += 1;
        if responses % 3 != 0 {
            response.body.truncate(response.body.len() / 2);
        }
        Some(response)
    });

    assert!(downloaded(&*store, &object, 0).unwrap() == content);
    assert!(store.read(&(), "broken", 10..200_000).unwrap() == content[10..200_000]);
}

pub(crate) fn the_check_names_the_permission_that_is_missing(emulator: &Emulator) {
    let check = |store: &dyn Store| Access::Delete(&WriteOptions::default()).check(store, &(), "checked/");
    put(&*emulator.store(), "checked/existing", b"x").unwrap();
    let errors = check(&*emulator.store());
    assert!(errors.is_empty(), "{errors:?}");

    for permission in [Permission::Read, Permission::Write, Permission::List, Permission::Delete] {
        let store = match emulator.credentials_without(permission) {
            Some(credentials) => {
                let mut target = emulator.target();
                target.credentials = credentials;
                target.open()
            }
            None => denying(emulator, permission),
        };

        let errors = check(&*store);
        let [error] = &errors[..] else { panic!("{permission:?}: {errors:?}") };
        assert_eq!(error.kind(), ErrorKind::Denied(permission));
        assert!(error.to_string().contains(emulator.cloud.permission_name(permission)), "{error}");
        assert!(!format!("{error:?} {store:?}").contains("sig="), "{error:?}");

        // A sink that may not read can still create a large object.
        if permission == Permission::Read {
            uploaded(&*store, "unread", &large(7)).complete(&(), true).unwrap();
        }
    }
    assert_eq!(listed(&*emulator.store(), "checked/").len(), 1);
}

/// Stands in for the policies that moto and fake-gcs-server do not enforce.
fn denying(emulator: &Emulator, denied: Permission) -> Arc<dyn Store> {
    let denial = match emulator.cloud {
        Cloud::Gcs => json!({"error": {"message": "Access denied.", "errors": [{"reason": "forbidden"}]}}).to_string(),
        _ => "<Error><Code>AccessDenied</Code></Error>".to_owned(),
    };
    emulator.through(move |request, forward| {
        let target = request.target();
        let needed = match request.method() {
            "GET" if target.contains("prefix=") => Permission::List,
            "GET" | "HEAD" => Permission::Read,
            "DELETE" if !target.contains("upload") => Permission::Delete,
            _ => Permission::Write,
        };
        Some(if needed == denied { Message::response(403, &[], denial.clone()) } else { forward(request) })
    })
}

pub(crate) fn a_wrong_bucket_is_not_a_missing_object(emulator: &Emulator) {
    let mut target = emulator.target();
    target.bucket.push_str("-missing");
    let outcomes = outcomes(&*target.open());

    // S3's response to HEAD does not say what is missing.
    let distinct = if emulator.cloud == Cloud::S3 { &outcomes[..4] } else { &outcomes };
    assert!(distinct.iter().all(|outcome| *outcome == Some(ErrorKind::NoBucket)), "{outcomes:?}");
}

pub(crate) fn a_wrong_key_is_not_a_missing_permission(emulator: &Emulator) {
    let mut target = emulator.target();
    let store = match emulator.kind {
        "minio" => {
            target.credentials["SecretAccessKey"] = "wrong".into();
            target.open()
        }
        "azurite" => {
            target.credentials["connection_string"] = "AccountName=levada;AccountKey=d3Jvbmc=".into();
            target.open()
        }
        // These accept any key.
        _ => emulator.through(|_, _| Some(Message::response(401, &[], ""))),
    };

    let outcomes = outcomes(&*store);
    assert!(outcomes[..4].iter().all(|outcome| matches!(outcome, Some(ErrorKind::Unauthenticated(_)))), "{outcomes:?}");
}

pub(crate) fn a_wrong_endpoint_confirms_nothing(emulator: &Emulator) {
    let outcomes_with = |response: Option<Message>| {
        let mut target = emulator.target();
        target.endpoint = mock::serve(move |_| response.clone());
        outcomes(&*target.open())
    };
    let page = |status| Some(Message::response(status, &[("content-type", "text/html")], "<html>Welcome</html>"));

    assert_eq!(outcomes_with(None), [Some(ErrorKind::Transient(Outage::Unreachable)); 5]);
    assert_eq!(outcomes_with(page(200))[..3], [Some(ErrorKind::Transient(Outage::InvalidResponse)); 3]);
    assert_eq!(outcomes_with(page(404))[..3], [Some(ErrorKind::NoResource); 3]);

    // An erasure depends on deletions.
    if emulator.cloud != Cloud::S3 {
        assert_eq!(outcomes_with(page(200))[3], Some(ErrorKind::Transient(Outage::InvalidResponse)));
        assert_eq!(outcomes_with(page(404))[3], Some(ErrorKind::NoResource));
    }
}
