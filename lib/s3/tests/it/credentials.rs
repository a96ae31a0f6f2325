//! Each source of credentials against a mock on loopback. The providers read the process's environment, so every case runs the
//! client in a child process. Its proxy is the mock too, and instance metadata is disabled: no request can leave the machine.

use levada_s3::{AssumeRole, CredentialSource, Endpoint, Options, Region, S3Store};
use levada_store::{Retries, Store};
use std::{
    env, fs,
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    process::Command,
    thread,
    time::Duration,
};

const TEST: &str = "credentials::each_source_gives_its_credentials";
/// The SHA-1 of the profile's `sso_start_url`.
const SSO_CACHE_FILE: &str = ".aws/sso/cache/24259bbb4f9566835fa614515705228e45bf6f67.json";
/// The SHA-256 of the profile's `login_session`.
const LOGIN_CACHE_FILE: &str = ".aws/login/cache/67fcf3f2fd37910c1381354667b2fb8dd4682d8b3c07f8b0cc637999d065e74d.json";
const LOGIN_TOKEN: &str = r#"{
  "accessToken": {
    "accessKeyId": "login", "secretAccessKey": "s", "sessionToken": "t", "accountId": "1", "expiresAt": "2999-01-01T00:00:00Z"
  },
  "tokenType": "aws_sigv4", "refreshToken": "r", "idToken": "i", "clientId": "c", "dpopKey": "unused"
}"#;
const PROFILES: &str = r#"
[profile keys]
aws_access_key_id = profile
aws_secret_access_key = secret
[profile role]
role_arn = arn:aws:iam::1:role/r
source_profile = keys
[profile process]
credential_process = echo '{"Version": 1, "AccessKeyId": "process", "SecretAccessKey": "secret"}'
[profile sso]
sso_start_url = https://sso.invalid/start
sso_region = us-east-1
sso_account_id = 1
sso_role_name = r
[profile login]
login_session = arn:aws:iam::1:user/u
[profile logged-out]
login_session = arn:aws:iam::1:user/other
[profile instance]
role_arn = arn:aws:iam::1:role/r
credential_source = Ec2InstanceMetadata
"#;

/// Plays STS, single sign-on, a container's agent, and a store that rejects each request with its access key as the error code.
fn respond(request: &str) -> (u16, String) {
    let signer = request.split_once("Credential=").and_then(|(_, rest)| rest.split('/').next()).unwrap_or("nobody");
    let sts = |action: &str, key: &str| {
        let credentials = format!(
            "<Credentials><AccessKeyId>{key}</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>\
             <Expiration>2999-01-01T00:00:00Z</Expiration></Credentials>"
        );
        (200, format!("<{action}Response><{action}Result>{credentials}</{action}Result></{action}Response>"))
    };
    match () {
        () if request.starts_with("GET /bucket") => (403, format!("<Error><Code>{signer}</Code></Error>")),
        () if request.contains("WebIdentityToken=the-token") => sts("AssumeRoleWithWebIdentity", "web"),
        () if request.contains("Action=AssumeRole&") => sts("AssumeRole", &format!("role-of-{signer}")),
        () if request.starts_with("GET /container") && request.contains("authorization: the-token") => {
            let json = r#"{"AccessKeyId": "container", "SecretAccessKey": "s", "Token": "t", "Expiration": "2999-01-01T00:00:00Z"}"#;
            (200, json.to_owned())
        }
        () if request.starts_with("GET /federation/credentials") => {
            let json =
                r#"{"accessKeyId": "sso", "secretAccessKey": "s", "sessionToken": "t", "expiration": 32472144000000}"#;
            (200, format!(r#"{{"roleCredentials": {json}}}"#))
        }
        () => (503, String::new()),
    }
}

fn serve(mut stream: &TcpStream) -> std::io::Result<()> {
    let (mut reader, mut request) = (BufReader::new(stream), String::new());
    while !request.ends_with("\r\n\r\n") && reader.read_line(&mut request)? > 0 {}
    let length = request.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    reader.take(length.unwrap_or(0)).read_to_string(&mut request)?;
    let (status, body) = respond(&request);
    write!(stream, "HTTP/1.1 {status} X\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}", body.len())
}

/// The child's part: sends one request and prints its error.
fn run_client(url: String, source: &str) {
    let credentials = match source {
        "anonymous" => CredentialSource::Anonymous,
        "container" => CredentialSource::Container,
        "instance" => CredentialSource::Instance,
        _ => CredentialSource::Chain,
    };
    let role = (source == "role").then(|| AssumeRole {
        arn: "arn:aws:iam::1:role/r".to_owned(),
        session_name: "test".to_owned(),
        external_id: None,
        duration: Duration::from_secs(900),
    });
    let (bucket, region) = ("bucket".to_owned(), Region::resolve(None, "us-east-1"));
    let endpoint = Endpoint { bucket, region, url: Some(url.clone()), path_style: true, ..Endpoint::default() };
    let retries = Retries { times: 0, first_wait: Duration::ZERO, longest_wait: Duration::ZERO };
    let options = Options {
        role,
        sts_endpoint: Some(url),
        ..Options::new(endpoint, credentials, retries, Duration::from_secs(60))
    };
    let error =
        S3Store::new(options).unwrap().list(&(), "", &levada_store::NextPage::After(String::new())).unwrap_err();
    eprintln!("{error}, transient: {}", error.is_transient());
}

#[test]
fn each_source_gives_its_credentials() {
    if let (Ok(url), Ok(source)) = (env::var("MOCK_URL"), env::var("MOCK_SOURCE")) {
        return run_client(url, &source);
    }
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    thread::spawn(move || listener.incoming().flatten().for_each(|stream| drop(serve(&stream))));
    let home = tempfile::tempdir().unwrap();
    fs::create_dir_all(home.path().join(".aws/sso/cache")).unwrap();
    fs::create_dir_all(home.path().join(".aws/login/cache")).unwrap();
    let sso_token = r#"{"accessToken": "a", "expiresAt": "2999-01-01T00:00:00Z"}"#;
    for (name, content) in [
        (".aws/config", PROFILES),
        ("token", "the-token"),
        (SSO_CACHE_FILE, sso_token),
        (LOGIN_CACHE_FILE, LOGIN_TOKEN),
    ] {
        fs::write(home.path().join(name), content).unwrap();
    }
    let check = |source: &str, variables: &[(&str, &str)], expected: &str| {
        let mut child = Command::new(env::current_exe().unwrap());
        child.args(["--exact", TEST, "--nocapture"]).current_dir(home.path()).env_clear();
        child.env("HOME", home.path()).env("PATH", "/usr/bin:/bin").env("MOCK_SOURCE", source);
        child.env("AWS_EC2_METADATA_DISABLED", "true").envs(variables.iter().copied());
        child.envs(["MOCK_URL", "HTTPS_PROXY", "AWS_EC2_METADATA_SERVICE_ENDPOINT"].map(|name| (name, &url)));
        let output = child.output().unwrap();
        assert!(String::from_utf8_lossy(&output.stderr).contains(expected), "{source} {variables:?}: {output:?}");
    };
    let keys = [("AWS_ACCESS_KEY_ID", "environment"), ("AWS_SECRET_ACCESS_KEY", "secret")];
    let (agent, broken_agent) = (format!("{url}/container"), format!("{url}/broken"));
    let container =
        [("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*agent), ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "token")];
    let profile = |name| [("AWS_PROFILE", name), ("AWS_ENDPOINT_URL", url.as_str())];

    check("chain", &[keys, container].concat(), "failed: environment ");
    check("container", &[keys, container].concat(), "failed: container ");
    check("chain", &container, "failed: container ");
    check("role", &container, "failed: role-of-container ");
    check("anonymous", &keys, "failed: nobody ");
    check(
        "chain",
        &[("AWS_WEB_IDENTITY_TOKEN_FILE", "token"), ("AWS_ROLE_ARN", "arn:aws:iam::1:role/r")],
        "failed: web ",
    );
    check("chain", &profile("keys"), "failed: profile ");
    check("chain", &profile("role"), "failed: role-of-profile ");
    check("chain", &profile("process"), "failed: process ");
    check("chain", &profile("sso"), "failed: sso ");
    check("chain", &profile("login"), "failed: login ");

    check("chain", &[], "no credentials were found");
    check("chain", &[profile("mistyped"), container].concat(), "the profile \"mistyped\" gives no credentials");
    check("chain", &profile("logged-out"), "the profile \"logged-out\" gives no credentials");
    check("chain", &profile("instance"), "needs aws.instance.metadata=true");
    check("instance", &[], "disabled by AWS_EC2_METADATA_DISABLED");
    check("chain", &[("AWS_CONTAINER_CREDENTIALS_FULL_URI", &broken_agent)], "transient: true");
}
