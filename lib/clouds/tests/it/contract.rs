//! What every backend promises. Each server starts once, and runs all cases.

use crate::{emulator::Emulator, faults};
use bytes::Bytes;
use levada_clouds::Cloud;
use levada_server_test::needs_server;
use levada_store::{Download, ErrorKind, Listed, Listing, NextPage, Permission, Result, Store, Upload, WriteOptions};
use std::{
    collections::HashMap,
    sync::Arc,
    thread,
    time::{SystemTime, UNIX_EPOCH},
};

/// More than S3's least size, and no multiple of GCS's 256 KiB.
const PART_BYTES: usize = (5 << 20) + 13;

macro_rules! cases {
    ($($case:path),* $(,)?) => { [$((stringify!($case), $case as fn(&Emulator))),*] };
}

fn run_contract(kind: &'static str, cloud: Cloud) {
    let emulator = Emulator::start(kind, cloud);
    let cases = cases![
        an_object_keeps_its_content_and_metadata,
        one_of_several_small_creates_wins,
        one_of_two_large_creates_wins,
        an_upload_replaces_an_object_only_on_request,
        an_aborted_upload_leaves_nothing,
        a_download_reads_one_version,
        a_listing_continues_after_a_key_and_across_pages,
        an_odd_key_is_kept_or_rejected,
        faults::lost_responses_corrupt_nothing,
        faults::a_lost_session_is_repeated_if_the_content_is_at_hand,
        faults::a_read_resumes_where_the_connection_broke,
        faults::the_check_names_the_permission_that_is_missing,
        faults::a_wrong_bucket_is_not_a_missing_object,
        faults::a_wrong_key_is_not_a_missing_permission,
        faults::a_wrong_endpoint_confirms_nothing,
    ];

    // A failure is printed with the name of its thread, and the other cases still run.
    let fails = |&(name, case): &(&str, fn(&Emulator))| {
        let named = thread::Builder::new().name(format!("{kind}: {name}"));
        thread::scope(|scope| named.spawn_scoped(scope, || case(&emulator)).unwrap().join().is_err())
    };
    let failed: Vec<_> = cases.into_iter().filter(fails).map(|(name, _)| name).collect();
    assert!(failed.is_empty(), "{failed:?}");
}

#[needs_server]
#[test]
fn holds_on_moto() {
    run_contract("moto", Cloud::S3);
}

#[needs_server]
#[test]
fn holds_on_minio() {
    run_contract("minio", Cloud::S3);
}

#[needs_server]
#[test]
fn holds_on_azurite() {
    run_contract("azurite", Cloud::Azure);
}

#[needs_server]
#[test]
fn holds_on_fake_gcs_server() {
    run_contract("gcs", Cloud::Gcs);
}

pub(crate) fn only_new() -> WriteOptions {
    WriteOptions { only_new: true, ..WriteOptions::default() }
}

pub(crate) fn put(store: &dyn Store, key: &str, body: &[u8]) -> Result<()> {
    store.put(&(), key, &Bytes::copy_from_slice(body), &[], &WriteOptions::default())
}

pub(crate) fn kind<T>(result: Result<T>) -> Option<ErrorKind> {
    result.err().map(|error| error.kind())
}

/// Two parts and a shorter one. Its period is prime, so bytes at a wrong position show.
pub(crate) fn large(writer: u8) -> Bytes {
    let period: Vec<_> = (0..251).map(|index: u8| index.wrapping_add(writer)).collect();
    Bytes::from(period.repeat((2 * PART_BYTES + 1000) / period.len()))
}

/// An upload that has all of its parts.
pub(crate) fn uploaded(store: &dyn Store, key: &str, content: &Bytes) -> Box<dyn Upload> {
    let metadata = [("levada-first-byte", content[0].to_string())];
    let mut upload = store.begin_upload(&(), key, &metadata, &WriteOptions::default()).unwrap();
    for part in content.chunks(PART_BYTES) {
        upload.send_part(&(), &content.slice_ref(part)).unwrap();
    }
    upload
}

pub(crate) fn listed(store: &dyn Store, prefix: &str) -> Vec<Listed> {
    store.list(&(), prefix, &NextPage::After(String::new())).unwrap().objects
}

pub(crate) fn downloaded(store: &dyn Store, object: &Listed, position: u64) -> Result<Vec<u8>> {
    let mut download: Box<dyn Download> = store.download(Arc::new(()), object, position)?;
    let mut content = Vec::new();
    let mut buffer = vec![0; 70_000];
    loop {
        match download.read(&mut buffer)? {
            0 => return Ok(content),
            length => content.extend_from_slice(&buffer[..length]),
        }
    }
}

/// The keys and directories of all pages, and the number of pages.
fn all_pages(after: &str, list: impl Fn(&NextPage) -> Result<Listing>) -> (Vec<String>, Vec<String>, usize) {
    let (mut keys, mut directories, mut pages) = (Vec::new(), Vec::new(), 0);
    let mut next = Some(NextPage::After(after.to_owned()));
    while let Some(page) = next {
        let listing = list(&page).unwrap();
        keys.extend(listing.objects.into_iter().map(|object| object.key));
        directories.extend(listing.directories);
        pages += 1;
        next = listing.next;
    }
    (keys, directories, pages)
}

fn an_object_keeps_its_content_and_metadata(emulator: &Emulator) {
    let store = emulator.store();
    let metadata = [("levada-first-offset", "7".to_owned()), ("levada-topic", "a_b-c.d%20".to_owned())];
    store.put(&(), "small/a", &Bytes::from("0123456789"), &metadata, &only_new()).unwrap();
    store.put(&(), "small/empty", &Bytes::new(), &[], &only_new()).unwrap();

    let info = store.head(&(), "small/a").unwrap().unwrap();
    assert_eq!(info.size, 10);
    assert_eq!(info.metadata, HashMap::from(metadata.map(|(name, value)| (name.to_owned(), value))));
    assert_eq!(emulator.read_by_vendor("small/a"), b"0123456789");
    assert_eq!(emulator.read_by_vendor("small/empty"), b"");

    let ranges = [0..10, 2..5, 8..100, 10..12, 50..60].map(|range| store.read(&(), "small/a", range).unwrap());
    assert_eq!(ranges, ["0123456789", "234", "89", "", ""]);
    assert_eq!(store.read(&(), "small/empty", 0..5).unwrap(), "");

    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64;
    let object = listed(&*store, "small/a").remove(0);
    assert_eq!(object.size, Some(10));
    assert!((object.modified - now).abs() < 3_600_000, "{object:?}");

    store.delete(&(), "small/a").unwrap();
    store.delete(&(), "small/a").unwrap();
    assert!(store.head(&(), "small/a").unwrap().is_none());
    assert_eq!(kind(store.read(&(), "small/a", 0..1)), Some(ErrorKind::NotFound));
}

fn one_of_several_small_creates_wins(emulator: &Emulator) {
    let store = emulator.through(|request, forward| Some(forward(request)));
    let create = |writer: u8| kind(store.put(&(), "race/small", &Bytes::from(vec![writer; 100]), &[], &only_new()));

    let outcomes = thread::scope(|scope| {
        [0, 1, 2, 3].map(|writer| scope.spawn(move || create(writer))).map(|writer| writer.join().unwrap())
    });

    let winner = emulator.read_by_vendor("race/small")[0];
    assert_eq!(outcomes, [0, 1, 2, 3].map(|writer| (writer != winner).then_some(ErrorKind::Exists)));
}

fn one_of_two_large_creates_wins(emulator: &Emulator) {
    let store = emulator.store();
    let first = uploaded(&*store, "race/large", &large(1));
    let second = uploaded(&*store, "race/large", &large(2));
    assert_eq!(listed(&*store, "race/large"), []);

    first.complete(&(), true).unwrap();
    assert_eq!(kind(second.complete(&(), true)), Some(ErrorKind::Exists));
    assert!(emulator.read_by_vendor("race/large") == large(1));
    assert_eq!(store.head(&(), "race/large").unwrap().unwrap().metadata["levada-first-byte"], "1");

    // The loser may insist, and then either replaces the whole object or learns that it must begin again.
    let expected = match kind(second.complete(&(), false)) {
        None => large(2),
        Some(ErrorKind::UploadLost) => large(1),
        other => panic!("{other:?}"),
    };
    assert!(store.read(&(), "race/large", 0..1 << 30).unwrap() == expected);
}

fn an_upload_replaces_an_object_only_on_request(emulator: &Emulator) {
    let store = emulator.store();
    put(&*store, "replaced", b"old").unwrap();

    let upload = uploaded(&*store, "replaced", &large(3));
    assert_eq!(kind(upload.complete(&(), true)), Some(ErrorKind::Exists));
    assert_eq!(emulator.read_by_vendor("replaced"), b"old");

    upload.complete(&(), false).unwrap();
    assert!(emulator.read_by_vendor("replaced") == large(3));
}

fn an_aborted_upload_leaves_nothing(emulator: &Emulator) {
    let store = emulator.store();
    let upload = uploaded(&*store, "aborted", &large(4));
    upload.abort(&()).unwrap();
    upload.abort(&()).unwrap();

    assert!(store.head(&(), "aborted").unwrap().is_none());
    assert_eq!(listed(&*store, "aborted"), []);
}

fn a_download_reads_one_version(emulator: &Emulator) {
    let store = emulator.store();
    put(&*store, "versions/a", b"first").unwrap();
    put(&*store, "versions/empty", b"").unwrap();
    let [object, empty] = listed(&*store, "versions/").try_into().unwrap();

    let rests = [0, 1, 3, 5].map(|position| downloaded(&*store, &object, position).unwrap());
    assert_eq!(rests, [&b"first"[..], b"irst", b"st", b""]);
    assert_eq!(downloaded(&*store, &empty, 0).unwrap(), b"");

    put(&*store, "versions/a", b"other").unwrap();
    assert_eq!(kind(downloaded(&*store, &object, 3)), Some(ErrorKind::Changed));
    assert_eq!(downloaded(&*store, &listed(&*store, "versions/a")[0], 0).unwrap(), b"other");
}

/// A store whose pages have three entries, because writing a real page's thousand objects takes too long.
fn with_small_pages(emulator: &Emulator) -> Arc<dyn Store> {
    // A SAS does not sign the query.
    let mut target = emulator.target();
    if emulator.cloud == Cloud::Azure {
        target.credentials = emulator.credentials_without(Permission::Delete).unwrap();
    }
    emulator.through_as(target, |mut request, forward| {
        request.first_line = request.first_line.replace("s=1000", "s=3");
        Some(forward(request))
    })
}

fn a_listing_continues_after_a_key_and_across_pages(emulator: &Emulator) {
    // MinIO would reject the changed query, so its listings have one page.
    let (store, pages) = if emulator.kind == "minio" { (emulator.store(), 1) } else { (with_small_pages(emulator), 4) };
    let mut keys: Vec<_> = (0..8).map(|number| format!("pages/many/{number}")).collect();
    keys.extend(["pages/top", "pages/z/deep/a"].map(str::to_owned));
    for key in &keys {
        put(&*store, key, b"").unwrap();
    }
    put(&*store, "pages2", b"").unwrap();

    let after = |key: &str| all_pages(key, |page| store.list(&(), "pages/", page));
    assert_eq!(after(""), (keys.clone(), Vec::new(), pages));
    assert_eq!(after("pages/many/0").0, keys[1..]);
    assert_eq!(after("pages/many/6").0, keys[7..]);
    assert_eq!(after("pages/many/6x").0, keys[7..]);
    assert_eq!(after("pages/zz").0, keys[..0]);

    let (files, directories, _) = all_pages("", |page| store.list_directory(&(), "pages/", page));
    assert_eq!(files, ["pages/top"]);
    assert_eq!(directories, ["pages/many/", "pages/z/"]);
    assert_eq!(all_pages("", |page| store.list_directory(&(), "pages/many/", page)).0, keys[..8]);
}

fn an_odd_key_is_kept_or_rejected(emulator: &Emulator) {
    let store = emulator.store();
    let mut names = vec![
        "a b",
        " padded ",
        "plus+",
        "100%",
        "%2F",
        "%2e%2e/x",
        "q?x=1&y#z",
        "<a>'\"&amp;",
        "día=日本/🦀",
        "..a",
        "a:*~(b)",
    ];
    if emulator.kind != "minio" {
        names.push("two//slashes");
    }
    let mut keys: Vec<_> = names.iter().map(|name| format!("odd/{name}")).collect();

    for key in &keys {
        store.put(&(), key, &Bytes::from(key.clone()), &[], &only_new()).unwrap();
        let [object] = listed(&*store, key).try_into().unwrap_or_else(|found| panic!("{key:?}: {found:?}"));
        assert_eq!(object.key, *key);
        assert_eq!(downloaded(&*store, &object, 0).unwrap(), key.as_bytes());
        assert_eq!(emulator.read_by_vendor(key), key.as_bytes());
    }
    keys.sort();
    assert_eq!(all_pages(&keys[3], |page| store.list(&(), "odd/", page)).0, keys[4..]);

    let rejected: &[&str] = match emulator.cloud {
        Cloud::S3 => &[],
        Cloud::Gcs => &["/odd/a", "odd/a/", "/"],
        Cloud::Azure => &["/odd/a", "odd/a/", "/", "odd\\a"],
    };
    for key in ["", "odd/../a", "odd/./a", ".."].iter().chain(rejected) {
        let outcomes = [
            kind(put(&*store, key, b"x")),
            kind(store.read(&(), key, 0..1)),
            kind(store.head(&(), key)),
            kind(store.delete(&(), key)),
        ];
        assert_eq!(outcomes, [Some(ErrorKind::InvalidKey); 4], "{key:?}");
    }

    for key in &keys {
        store.delete(&(), key).unwrap();
    }
    assert_eq!(listed(&*store, "odd"), []);
}
