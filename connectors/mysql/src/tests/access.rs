//! TLS, authentication, and the limits of a session.

use super::server::Server;
use crate::{
    flavor::Flavor,
    net::{ConnectOptions, NetError, Session, StoreFile, TlsMode, quote_name, quote_text},
};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use std::{fs, time::Duration};
use tempfile::TempDir;
use tokio::{io::AsyncWriteExt as _, net::TcpListener};

const PASSWORD: &str = "pässword that is longer than the nonce";

/// A CA with a certificate for `localhost` and one for a client, and a second CA.
struct Certificates(TempDir);

impl Certificates {
    fn new() -> Self {
        let files = Self(TempDir::new().unwrap());
        let parameters = |name: &str| {
            let mut parameters = CertificateParams::new([name.to_owned()]).unwrap();
            parameters.distinguished_name.push(DnType::CommonName, name);
            parameters
        };
        let [ca, _] = ["ca", "other-ca"].map(|name| {
            let mut parameters = parameters(name);
            parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            let ca = CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap();
            fs::write(files.path(name), ca.pem()).unwrap();
            ca
        });
        for name in ["localhost", "client"] {
            let key = KeyPair::generate().unwrap();
            let certificate = parameters(name).signed_by(&key, &ca).unwrap();
            fs::write(files.path(name), certificate.pem() + &key.serialize_pem()).unwrap();
        }
        files
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}.pem", self.0.path().display())
    }

    fn store(&self, name: &str) -> StoreFile {
        StoreFile { path: self.path(name), password: String::new() }
    }

    fn server_options(&self) -> [String; 3] {
        [("ca", "ca"), ("cert", "localhost"), ("key", "localhost")]
            .map(|(key, name)| format!("--ssl-{key}={}", self.path(name)))
    }
}

/// Whether the session is encrypted, or the key that its error names.
async fn outcome(options: &ConnectOptions) -> Result<bool, &'static str> {
    let mut session = Session::connect(options).await.map_err(|error| {
        assert!(!error.to_string().contains(PASSWORD) && !error.is_transient(), "{error}");
        error.key().unwrap_or_else(|| panic!("{error}"))
    })?;
    let cipher = session.query("SHOW SESSION STATUS LIKE 'Ssl_cipher'").await.unwrap();
    let is_encrypted = cipher[0].text(1) != Some("");
    session.close().await;
    Ok(is_encrypted)
}

async fn user(server: &mut Server, name: &str, clause: &str) -> ConnectOptions {
    // Anonymous users of localhost would match first.
    server.run(&format!("CREATE USER {name}@localhost {}", clause.replace('?', &quote_text(PASSWORD)))).await;
    ConnectOptions { user: name.to_owned(), password: PASSWORD.to_owned(), ..server.options.clone() }
}

async fn check_tls(server: &mut Server, files: &Certificates) {
    let plain = user(server, "plain", "IDENTIFIED BY ?").await;
    let with = |base: &ConnectOptions, mode: &str, host: &str, trusted: &str| ConnectOptions {
        tls: TlsMode::parse(mode).unwrap(),
        host: host.to_owned(),
        trust_store: Some(files.store(trusted)),
        ..base.clone()
    };
    for (mode, host, trusted, expected) in [
        ("disable", "127.0.0.1", "absent", Ok(false)),
        ("preferred", "127.0.0.1", "other-ca", Ok(true)),
        ("trust", "127.0.0.1", "other-ca", Ok(true)),
        ("verify-ca", "127.0.0.1", "ca", Ok(true)),
        ("verify_ca", "localhost", "other-ca", Err("database.ssl.mode")),
        ("verify_ca", "localhost", "absent", Err("database.ssl.truststore")),
        ("VERIFY_IDENTITY", "localhost", "ca", Ok(true)),
        ("verify-full", "127.0.0.1", "ca", Err("database.ssl.mode")),
    ] {
        assert_eq!(outcome(&with(&plain, mode, host, trusted)).await, expected, "{mode} {host} {trusted}");
    }
    let mutual = with(&user(server, "mutual", "IDENTIFIED BY ? REQUIRE X509").await, "required", "127.0.0.1", "ca");
    assert_eq!(outcome(&mutual).await, Err("database.password"));
    for (store, expected) in [("client", Ok(true)), ("ca", Err("database.ssl.keystore"))] {
        assert_eq!(outcome(&ConnectOptions { key_store: Some(files.store(store)), ..mutual.clone() }).await, expected);
    }
}

async fn check_method(server: &mut Server, name: &str, clause: &str) {
    let options = user(server, name, clause).await;
    for tls in [TlsMode::Disabled, TlsMode::Required] {
        // With an empty cache, caching_sha2_password needs the password itself. The second attempt uses the cache.
        server.run("FLUSH PRIVILEGES").await;
        let options = ConnectOptions { tls, ..options.clone() };
        for password in ["wrong", "", PASSWORD, PASSWORD, "wrong"] {
            let expected = if password == PASSWORD { Ok(tls == TlsMode::Required) } else { Err("database.password") };
            assert_eq!(outcome(&ConnectOptions { password: password.to_owned(), ..options.clone() }).await, expected);
        }
    }
}

async fn check_queries(server: &mut Server) {
    let (session, text) = (&mut server.session, "it's `a` \\ \0 😀");
    let sql = format!("SELECT {} AS {}, NULL, 7", quote_text(text), quote_name("a`b"));
    assert_eq!(session.start_query(&sql).await.unwrap(), ["a`b", "NULL", "7"]);
    let row = session.next_row().await.unwrap().unwrap();
    assert_eq!((row.text(0), row.text(1), row.number(2), row.text(3)), (Some(text), None, Some(7), None));
    assert_eq!(session.execute("SELECT absent").await.unwrap_err().code(), Some(1054));
    session.execute("CREATE TABLE t (id INT PRIMARY KEY)").await.unwrap();
    assert_eq!(session.execute("INSERT INTO t VALUES (1), (2)").await.unwrap(), 2);
    // This fails after its first row.
    let error = session.query("SELECT (SELECT 1 FROM t WHERE id <= o.id) FROM t o").await.unwrap_err();
    assert_eq!(error.code(), Some(1242));
    // A request and a row that fill a packet exactly are followed by an empty one.
    let full = 0xff_ffff;
    let sql = format!("SELECT REPEAT('x', {})", full - 4);
    let rows = session.query(&(sql.clone() + &" ".repeat(full - 1 - sql.len()))).await.unwrap();
    assert_eq!(rows[0].packet().len(), full);

    let mut limited =
        Session::connect(&ConnectOptions { max_packet_bytes: 1000, ..server.options.clone() }).await.unwrap();
    assert!(matches!(limited.query("SELECT REPEAT('x', 1000)").await, Err(NetError::TooLarge { limit: 1000 })));
    assert!(limited.query("SELECT 1").await.is_err());
    server.run("DO GET_LOCK('held', 0)").await;
    let mut waiting = Session::connect(&server.options).await.unwrap();
    waiting.set_read_timeout(Some(Duration::from_millis(50)));
    assert!(matches!(waiting.query("SELECT GET_LOCK('held', 600)").await, Err(NetError::Timeout { .. })));
    let mut killed = Session::connect(&server.options).await.unwrap();
    let id: u64 = killed.query("SELECT CONNECTION_ID()").await.unwrap()[0].number(0).unwrap();
    server.run(&format!("KILL {id}")).await;
    assert!(killed.query("SELECT GET_LOCK('held', 600), SLEEP(600)").await.unwrap_err().is_transient());
}

#[levada_server_test::needs_server]
#[tokio::test]
async fn connects_to_mariadb() {
    let files = Certificates::new();
    let mut server = Server::start(Flavor::MariaDb, &files.server_options()).await;
    check_tls(&mut server, &files).await;
    check_method(&mut server, "native", "IDENTIFIED BY ?").await;
    check_queries(&mut server).await;
    // Debian's smallest server package lacks this plugin.
    if server.session.execute("INSTALL SONAME 'auth_ed25519'").await.is_ok() {
        let options = user(&mut server, "ed", "IDENTIFIED VIA ed25519 USING PASSWORD(?)").await;
        assert_eq!(outcome(&options).await, Err("database.user"));
    }
}

#[tokio::test]
#[ignore = "starts MySQL"]
async fn connects_to_mysql() {
    let files = Certificates::new();
    let mut server = Server::start(Flavor::MySql, &files.server_options()).await;
    check_tls(&mut server, &files).await;
    check_method(&mut server, "cached", "IDENTIFIED WITH caching_sha2_password BY ?").await;
    check_method(&mut server, "sha", "IDENTIFIED WITH sha256_password BY ?").await;
    check_queries(&mut server).await;
}

#[levada_server_test::needs_server]
#[tokio::test]
async fn rejects_a_peer_that_is_silent_foreign_or_without_tls() {
    let greeting =
        [&b"\x0a8.0.0\0\x01\0\0\0abcdefgh\0\xff\xf7\x2d\x02\0\xff\0\x15"[..], &[0; 10], b"123456789012\0"].concat();
    let without_tls = [&(greeting.len() as u32).to_le_bytes()[..], &greeting].concat();
    for (sent, expected) in [
        (&b""[..], "did not respond within"),
        (b"SSH-2.0-OpenSSH\r\n", "neither MySQL nor MariaDB"),
        (b"\x02\0\0\0\x0a8", "malformed"),
        (b"\x07\0\0\0\xff\x10\x04full", "full (error 1040)"),
        (&without_tls, "does not offer TLS"),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut options = ConnectOptions::new("127.0.0.1", listener.local_addr().unwrap().port(), "user", PASSWORD);
        options.tls = TlsMode::Required;
        if sent.is_empty() {
            options.connect_timeout = Duration::from_millis(50);
        }
        let serve = async {
            let (mut socket, _) = listener.accept().await.unwrap();
            socket.write_all(sent).await.unwrap();
            std::future::pending().await
        };
        let outcome = tokio::select! { outcome = Session::connect(&options) => outcome, never = serve => never };
        let error = outcome.err().unwrap().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
