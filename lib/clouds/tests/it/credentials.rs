//! Credentials, proxies, trust and optional settings on GCS and Azure. The emulators check none of these, so mocks do.

use crate::{
    contract::{downloaded, kind, only_new},
    emulator::network,
    mock::{self, Message},
};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use bytes::Bytes;
use levada_clouds::{AzureCredentials, AzureOptions, GcsCredentials, GcsOptions, IssueToken, Network, Options, Token};
use levada_server_test::needs_server;
use levada_store::{ErrorKind, Listed, NextPage, Outage, Proxy, Result, TrustStoreFile, WriteOptions};
use parking_lot::Mutex;
use reqwest::Url;
use ring::signature::{RSA_PKCS1_2048_8192_SHA256, RsaKeyPair, UnparsedPublicKey};
use rustls::{
    ServerConfig, ServerConnection, StreamOwned,
    pki_types::{PrivatePkcs8KeyDer, pem::PemObject},
};
use serde_json::{Value, json};
use std::{collections::HashMap, fs, process::Command, sync::Arc};
use tempfile::NamedTempFile;

type Log<T> = Arc<Mutex<Vec<T>>>;

/// An empty listing, in the form of the cloud that `request` is for.
fn empty_listing(request: &Message) -> Message {
    if request.target().contains("comp=list") {
        Message::response(200, &[("x-ms-request-id", "1")], "<EnumerationResults><Blobs/></EnumerationResults>")
    } else {
        Message::response(200, &[], r#"{"kind": "storage#objects"}"#)
    }
}

/// A store that accepts one token, as a bearer or in a SAS.
fn store_accepting(token: &'static str) -> String {
    mock::serve(move |request| {
        let is_accepted = request.header("authorization") == format!("Bearer {token}")
            || request.target().ends_with(&format!("&{token}"));
        Some(if is_accepted { empty_listing(&request) } else { Message::response(401, &[], request.target()) })
    })
}

/// A token service that issues `token-1`, `token-2` and so on, and the forms that it has received.
fn token_service() -> (String, Log<HashMap<String, String>>) {
    let forms = Log::default();
    let received = Arc::clone(&forms);
    let url = mock::serve(move |request| {
        let form = Url::parse(&format!("form:?{}", String::from_utf8_lossy(&request.body))).unwrap();
        let mut form: HashMap<_, _> = form.query_pairs().into_owned().collect();
        form.insert("path".to_owned(), request.target().to_owned());

        let mut received = received.lock();
        received.push(form);
        let token = json!({"access_token": format!("token-{}", received.len()), "expires_in": 3600});
        Some(Message::response(200, &[], token.to_string()))
    });
    (url, forms)
}

fn gcs(endpoint: &str, credentials: GcsCredentials) -> GcsOptions {
    GcsOptions { endpoint: Some(endpoint.to_owned()), ..GcsOptions::new("b".to_owned(), credentials, network()) }
}

fn azure(endpoint: &str, credentials: AzureCredentials) -> AzureOptions {
    let options = AzureOptions::new("a".to_owned(), "c".to_owned(), credentials, network());
    AzureOptions { endpoint: Some(endpoint.to_owned()), ..options }
}

fn anonymous(endpoint: &str, network: &Network) -> [Options; 2] {
    [
        Options::Gcs(GcsOptions { network: network.clone(), ..gcs(endpoint, GcsCredentials::Anonymous) }),
        Options::Azure(AzureOptions { network: network.clone(), ..azure(endpoint, AzureCredentials::Anonymous) }),
    ]
}

fn list_twice(options: Options) -> Result<()> {
    let store = levada_clouds::open(options)?;
    (0..2).try_for_each(|_| store.list(&(), "", &NextPage::After(String::new())).map(drop))
}

fn file_with(content: &str) -> (NamedTempFile, String) {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, content).unwrap();
    let path = file.path().to_str().unwrap().to_owned();
    (file, path)
}

fn user(token_endpoint: &str) -> GcsCredentials {
    let file = json!({
        "type": "authorized_user", "client_id": "id", "client_secret": "hunter2&", "refresh_token": "hunter2/+",
        "token_uri": token_endpoint,
    });
    GcsCredentials::Json(file.to_string().into())
}

#[needs_server]
#[test]
fn a_service_account_signs_its_request_for_a_token() {
    let pem = Command::new("openssl").args(["genpkey", "-algorithm", "RSA"]).output().unwrap().stdout;
    let (token_uri, forms) = token_service();
    let (_file, path) = file_with(
        &json!({
            "type": "service_account", "client_email": "sink@example.com", "private_key_id": "k1",
            "private_key": String::from_utf8_lossy(&pem), "token_uri": token_uri,
        })
        .to_string(),
    );

    list_twice(Options::Gcs(gcs(&store_accepting("token-1"), GcsCredentials::File(path)))).unwrap();

    let [form] = &forms.lock().clone()[..] else { panic!("the token was not kept") };
    assert_eq!(form["grant_type"], "urn:ietf:params:oauth:grant-type:jwt-bearer");

    let decode = |part: &str| BASE64_URL_SAFE_NO_PAD.decode(part).unwrap();
    let (message, signature) = form["assertion"].rsplit_once('.').unwrap();
    let key = RsaKeyPair::from_pkcs8(PrivatePkcs8KeyDer::from_pem_slice(&pem).unwrap().secret_pkcs8_der()).unwrap();
    UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, key.public())
        .verify(message.as_bytes(), &decode(signature))
        .unwrap();

    let claims: Value = serde_json::from_slice(&decode(message.split_once('.').unwrap().1)).unwrap();
    assert_eq!(claims["iss"], "sink@example.com");
    assert_eq!(claims["aud"], token_uri);
    assert_eq!(claims["scope"], "https://www.googleapis.com/auth/devstorage.read_write");
}

#[test]
fn a_rejected_token_of_a_user_is_replaced() {
    let (token_uri, forms) = token_service();
    list_twice(Options::Gcs(gcs(&store_accepting("token-2"), user(&token_uri)))).unwrap();

    let forms = forms.lock();
    assert_eq!(forms.len(), 2);
    assert_eq!(forms[1]["client_secret"], "hunter2&");
    assert_eq!(forms[1]["refresh_token"], "hunter2/+");
}

#[test]
fn federation_exchanges_the_token_in_a_file() {
    let (token_url, forms) = token_service();
    let (subject, subject_path) = file_with("subject");
    let (_file, path) = file_with(
        &json!({
            "type": "external_account", "audience": "//iam.googleapis.com/pool", "token_url": token_url,
            "subject_token_type": "urn:ietf:params:oauth:token-type:jwt", "credential_source": {"file": subject_path},
        })
        .to_string(),
    );
    let options = Options::Gcs(gcs(&store_accepting("token-1"), GcsCredentials::File(path)));

    list_twice(options.clone()).unwrap();
    assert_eq!(forms.lock()[0]["subject_token"], "subject");

    drop(subject);
    let error = list_twice(options).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::CredentialProvider);
    assert!(error.to_string().contains(&subject_path), "{error}");
}

#[test]
fn an_application_presents_its_secret_to_version_2_of_the_endpoint() {
    let (url, forms) = token_service();
    let credentials = AzureCredentials::ClientSecret {
        token_endpoint: format!("{url}/tenant/oauth2/token"),
        client_id: "id".to_owned(),
        client_secret: "a~b+c".to_owned().into(),
    };
    list_twice(Options::Azure(azure(&store_accepting("token-1"), credentials))).unwrap();

    let form = &forms.lock()[0];
    assert_eq!(form["path"], "/tenant/oauth2/v2.0/token");
    assert_eq!(form["scope"], "https://storage.azure.com/.default");
    assert_eq!(form["client_secret"], "a~b+c");
}

#[test]
fn a_failing_token_service_is_quoted_without_the_request() {
    let fail = |status| {
        let service = mock::serve(move |request| {
            let error = json!({"error": "invalid_grant", "request": String::from_utf8_lossy(&request.body)});
            Some(Message::response(status, &[], error.to_string()))
        });
        list_twice(Options::Gcs(gcs(&store_accepting("none"), user(&service)))).unwrap_err()
    };

    assert_eq!(fail(503).kind(), ErrorKind::Transient(Outage::CredentialProvider));
    let error = fail(400);
    assert_eq!(error.kind(), ErrorKind::CredentialProvider);
    assert!(error.to_string().contains("invalid_grant"), "{error}");
    assert!(!format!("{error:?}").contains("hunter2"), "{error:?}");
}

#[test]
fn a_grant_or_a_token_that_an_error_repeats_is_hidden() {
    let echo = mock::serve(|request| {
        let message = format!("{} {}", request.header("authorization"), String::from_utf8_lossy(&request.body));
        Some(Message::response(403, &[], json!({"error": {"message": message}}).to_string()))
    });
    let token = GcsCredentials::Token(Arc::new(Token { value: "hunter2".to_owned().into(), expiry: None }));

    for credentials in [user(&echo), token] {
        let error = list_twice(Options::Gcs(gcs(&echo, credentials))).unwrap_err();
        assert!(error.to_string().contains("[hidden]"), "{error}");
        assert!(!format!("{error:?}").contains("hunter2"), "{error:?}");
    }
}

#[test]
fn a_rejected_sas_is_issued_again_and_never_shown() {
    #[derive(Debug, Default)]
    struct Catalog(Mutex<u32>);

    impl IssueToken for Catalog {
        fn issue(&self) -> Result<Token> {
            let mut issued = self.0.lock();
            *issued += 1;
            Ok(Token { value: format!("?sig=hunter{issued}").into(), expiry: None })
        }
    }
    let list = |endpoint: &str| {
        list_twice(Options::Azure(azure(endpoint, AzureCredentials::Sas(Arc::new(Catalog::default())))))
    };

    list(&store_accepting("sig=hunter2")).unwrap();
    for endpoint in [store_accepting("none"), mock::serve(|_| None)] {
        let error = list(&endpoint).unwrap_err();
        assert!(!format!("{error:?}").contains("hunter"), "{error:?}");
    }
}

#[test]
fn an_upload_session_is_never_shown_and_gets_no_token() {
    let requests = Log::default();
    let received = Arc::clone(&requests);
    let session = mock::serve(move |request| {
        received.lock().push(request.clone());
        Some(Message::response(502, &[], request.target()))
    });
    let endpoint = mock::serve(move |_| {
        Some(Message::response(200, &[("location", &format!("{session}/?upload_id=hunter2"))], ""))
    });

    let token = GcsCredentials::Token(Arc::new(Token { value: "token".to_owned().into(), expiry: None }));
    let store = levada_clouds::open(Options::Gcs(gcs(&endpoint, token))).unwrap();
    let error = store.put(&(), "k", &Bytes::from("x"), &[], &only_new()).unwrap_err();

    assert!(!format!("{error:?}").contains("hunter2"), "{error:?}");
    assert_eq!(requests.lock()[0].header("authorization"), "");
}

#[test]
fn requests_pass_through_the_proxy() {
    let endpoint = mock::serve(|_| None);
    let upstream = endpoint.clone();
    let proxy = mock::serve(move |request| {
        let is_proper =
            request.target().starts_with(&upstream) && request.header("proxy-authorization") == "Basic dTpw";
        is_proper.then(|| empty_listing(&request))
    });

    let proxy = Proxy::new(proxy, Some("u".to_owned()), Some("p".to_owned().into()));
    for options in anonymous(&endpoint, &Network { proxy: Some(proxy), ..network() }) {
        list_twice(options).unwrap();
    }
}

#[test]
fn a_private_certificate_needs_the_trust_store() {
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = PrivatePkcs8KeyDer::from(identity.signing_key.serialize_der());
    let config =
        ServerConfig::builder().with_no_client_auth().with_single_cert(vec![identity.cert.der().clone()], key.into());
    let config = Arc::new(config.unwrap());
    let port = mock::serve_streams(
        move |stream| StreamOwned::new(ServerConnection::new(Arc::clone(&config)).unwrap(), stream),
        |request| Some(empty_listing(&request)),
    );
    let endpoint = format!("https://127.0.0.1:{port}");

    for options in anonymous(&endpoint, &network()) {
        assert_eq!(kind(list_twice(options)), Some(ErrorKind::Transient(Outage::Unreachable)));
    }

    let (_file, path) = file_with(&identity.cert.pem());
    let trust_store = TrustStoreFile { key: "truststore", path, password: String::new().into() };
    for options in anonymous(&endpoint, &Network { trust_store: Some(trust_store), ..network() }) {
        list_twice(options).unwrap();
    }
}

#[test]
fn an_object_that_gcs_decompresses_is_read_without_a_length() {
    let endpoint = mock::serve(|_| {
        let headers = [("x-goog-stored-content-encoding", "gzip"), ("transfer-encoding", "chunked")];
        let mut response = Message::response(200, &headers, "6\r\nabcdef\r\n0\r\n\r\n");
        response.headers.remove("content-length");
        Some(response)
    });
    let store = levada_clouds::open(Options::Gcs(gcs(&endpoint, GcsCredentials::Anonymous))).unwrap();
    let object = Listed { key: "k".to_owned(), size: Some(26), version: "1".to_owned(), modified: 0 };

    assert_eq!(downloaded(&*store, &object, 2).unwrap(), b"cdef");
    assert!(store.download(Arc::new(()), &object, 0).unwrap().is_decompressed());
}

/// The first request of a write in a storage class.
fn first_write(options: impl FnOnce(&str) -> Options, body: &'static [u8]) -> Message {
    let requests = Log::default();
    let received = Arc::clone(&requests);
    let endpoint = mock::serve(move |request| {
        received.lock().push(request);
        Some(Message::response(400, &[], ""))
    });

    let write = WriteOptions { storage_class: Some("Cold".to_owned()), ..only_new() };
    levada_clouds::open(options(&endpoint)).unwrap().put(&(), "k", &Bytes::from(body), &[], &write).unwrap_err();
    requests.lock().remove(0)
}

#[test]
fn a_write_on_gcs_has_its_class_key_and_a_true_encoding() {
    let options = |endpoint: &str| {
        let plain = gcs(endpoint, GcsCredentials::Anonymous);
        Options::Gcs(GcsOptions { kms_key: Some("p/k".to_owned()), content_encoding: Some("gzip".to_owned()), ..plain })
    };
    let object = |request: &Message| serde_json::from_slice::<Value>(&request.body).unwrap();

    let compressed = first_write(options, b"\x1f\x8b\x08");
    assert!(compressed.target().ends_with("&ifGenerationMatch=0&kmsKeyName=p%2Fk"), "{}", compressed.target());
    assert_eq!(object(&compressed)["storageClass"], "Cold");
    assert_eq!(object(&compressed)["contentEncoding"], "gzip");
    assert_eq!(object(&first_write(options, b"{}"))["contentEncoding"], Value::Null);
}

#[test]
fn a_write_on_azure_has_its_tier_and_scope() {
    let options = |endpoint: &str| {
        Options::Azure(AzureOptions {
            encryption_scope: Some("s".to_owned()),
            ..azure(endpoint, AzureCredentials::Anonymous)
        })
    };

    let request = first_write(options, b"x");
    assert_eq!(request.header("x-ms-access-tier"), "Cold");
    assert_eq!(request.header("x-ms-encryption-scope"), "s");
}
