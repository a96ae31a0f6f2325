//! A store without a configured region finds the bucket's. The environment's region is an input, so every case runs in a
//! child process, against a mock on loopback.

use levada_s3::{CredentialSource, Endpoint, Options, Region, S3Store};
use levada_store::{Retries, Store};
use std::{
    env,
    io::{self, BufRead, BufReader, Write},
    net::{TcpListener, TcpStream},
    process::Command,
    sync::mpsc::{self, Sender},
    thread,
    time::Duration,
};

const TEST: &str = "regions::requests_are_signed_for_the_buckets_region";

/// Plays a store whose buckets are named `reports.REGION` or `silent.REGION`, and reports the region of each signature.
fn serve(mut stream: &TcpStream, signed_for: &Sender<String>) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let mut request = String::new();
    while !request.ends_with("\r\n\r\n") && reader.read_line(&mut request)? > 0 {}

    let (manner, home) = request.split('/').nth(1).unwrap().split_once('.').unwrap();
    let region = request.split_once("Credential=").unwrap().1.split('/').nth(2).unwrap();
    signed_for.send(region.to_owned()).unwrap();

    let rejection = |code: &str| format!("<Error><Code>{code}</Code></Error>");
    let (status, header, body) = if region == home {
        (200, String::new(), String::new())
    } else if manner == "reports" {
        (301, format!("x-amz-bucket-region: {home}\r\n"), rejection("PermanentRedirect"))
    } else {
        (403, String::new(), rejection("SignatureDoesNotMatch"))
    };
    write!(stream, "HTTP/1.1 {status} X\r\n{header}content-length: {}\r\nconnection: close\r\n\r\n{body}", body.len())
}

/// The child's part: sends two requests, and prints their outcome.
fn run_store(url: String, bucket: String) {
    let region = Region::resolve(env::var("MOCK_KEY").ok(), "default");
    let endpoint = Endpoint { bucket, region, url: Some(url), path_style: true, ..Endpoint::default() };
    let keys = CredentialSource::Keys { access_key: "key".to_owned().into(), secret_key: "secret".to_owned().into() };
    let retries = Retries { times: 0, first_wait: Duration::ZERO, longest_wait: Duration::ZERO };
    let store = S3Store::new(Options::new(endpoint, keys, retries, Duration::from_secs(60))).unwrap();

    let outcome = store.delete(&(), "a").and_then(|()| store.delete(&(), "b"));
    eprintln!("{:?}", outcome.map_err(|error| error.kind()));
}

#[test]
fn requests_are_signed_for_the_buckets_region() {
    if let (Ok(url), Ok(bucket)) = (env::var("MOCK_URL"), env::var("MOCK_BUCKET")) {
        return run_store(url, bucket);
    }

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (sender, signed_for) = mpsc::channel();
    thread::spawn(move || listener.incoming().flatten().for_each(|stream| drop(serve(&stream, &sender))));

    let check = |bucket: &str, variables: &[(&str, &str)], regions: &str, outcome: &str| {
        let mut child = Command::new(env::current_exe().unwrap());
        child.args(["--exact", TEST, "--nocapture"]).env_clear().envs(variables.iter().copied());
        let output = child.env("MOCK_URL", &url).env("MOCK_BUCKET", bucket).output().unwrap();

        assert!(String::from_utf8_lossy(&output.stderr).contains(outcome), "{bucket}: {output:?}");
        assert_eq!(signed_for.try_iter().collect::<Vec<_>>().join(" "), regions, "{bucket}");
    };
    let inherited = ("AWS_REGION", "near");

    check("reports.near", &[inherited], "near near", "Ok");
    check("reports.far", &[], "default far far", "Ok");
    check("reports.default", &[inherited], "near default default", "Ok");
    check("silent.default", &[inherited], "near default default", "Ok");
    check("reports.far", &[inherited, ("MOCK_KEY", "key")], "key", "WrongRegion");

    // The second pair of requests has reloaded credentials.
    check("silent.far", &[inherited], "near default near default", "WrongSecret");
}
