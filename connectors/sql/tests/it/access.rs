//! Credentials, privileges and TLS, as validation and `levada doctor` report them.

use crate::{database::Database, records::*};
use levada_connector_api::{ErrorKind, config::KeyError};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use std::{env, fs, process::Command};

scenarios!(servers: names_the_key_and_the_fix);

#[track_caller]
fn assert_finding(found: &[KeyError], key: &str, text: &str) {
    assert!(
        matches!(found, [one] if one.key == key && one.message.contains(text) && !one.message.contains("s3cret")),
        "{found:?}"
    );
}

fn names_the_key_and_the_fix(database: &Database) {
    database.sql(
        "CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE hidden (id INT); CREATE USER u@localhost IDENTIFIED BY 's3cret';
         GRANT SELECT ON d.t TO u@localhost",
    );
    let (sink, source) = (confluent().info().config_def, source().info().config_def);
    let url = |rest: &str| format!("jdbc:mariadb://127.0.0.1:{}/{rest}", database.port());
    let (right, unknown) = (url("d?sslMode=disable"), url("nosuch"));
    let user =
        [("connection.url", &*right), ("connection.user", "u"), ("connection.password", "s3cret"), ("mode", "bulk")];
    let config = |keys: &[(&str, &str)]| database.source_config(&[&user[..], keys].concat());
    for definition in [&sink, &source] {
        definition.check(&config(&[])).unwrap();
        let errors = |keys: &[_]| definition.check(&config(keys)).unwrap_err().0;
        assert_finding(&errors(&[("connection.password", "s3cret?")]), "connection.password", "check connection.user");
        assert_finding(
            &errors(&[("connection.url", &unknown), ("connection.user", "root"), ("connection.password", "")]),
            "connection.url",
            "create the database",
        );
        assert_finding(
            &errors(&[("connection.url", "jdbc:postgresql://127.0.0.1/d")]),
            "connection.url",
            "feature `postgres`",
        );
        assert_finding(&errors(&[("db.timezone", "Mars/Base")]), "db.timezone", "Europe/Berlin");
    }
    assert_finding(&sink.advice(&config(&[("table.name.format", "t")])), "connection.user", "INSERT command denied");
    assert_finding(&sink.advice(&config(&CREATE)), "connection.user", "CREATE command denied");
    assert_finding(
        &sink.advice(&database.config(&[("table.name.format", "none")])),
        "table.name.format",
        "auto.create",
    );
    assert!(sink.advice(&database.config(&[&UPSERT[..], &CREATE, &[("table.name.format", "t")]].concat())).is_empty());
    assert_finding(&source.check(&config(&[("query", "SELECT * FROM hidden")])).unwrap_err().0, "query", "GRANT");
    assert_finding(
        &source.check(&config(&[("table.whitelist", "hidden")])).unwrap_err().0,
        "table.whitelist",
        "for user u",
    );
    assert_eq!(database.sql("SHOW TABLES"), ["hidden", "t"]);
    database.kill();
    sink.check(&config(&[])).expect("a server that is down is waited for");
    assert_finding(&sink.advice(&config(&[])), "connection.url", "cannot connect to 127.0.0.1");
}

#[levada_server_test::needs_server]
#[test]
fn a_sink_skips_read_only_hosts() {
    let (replica, primary) = (Database::mariadb(&["--read-only".to_owned()]), Database::mariadb(&[]));
    let url =
        format!("jdbc:mariadb:sequential://127.0.0.1:{},127.0.0.1:{}/d?user=root", replica.port(), primary.port());
    let keys = [CREATE[0], ("connection.url", &url)];
    primary.sink(&keys).put(&[row(0, 1, "a")]).unwrap();
    assert_eq!(primary.sql("SELECT * FROM t"), ["a"]);
    // The user could write to the replica, but must not.
    primary.sql("SET GLOBAL read_only = ON");
    let error = primary.sink(&keys).put(&[row(1, 1, "b")]).unwrap_err();
    assert!(error.kind == ErrorKind::Retriable && error.message.contains("is read-only"), "{error}");
    assert_eq!(replica.sql("SHOW TABLES"), [""; 0]);
}

#[levada_server_test::needs_server]
#[test]
fn mariadb_verifies_certificates_as_the_url_says() {
    verifies_certificates("access::mariadb_verifies_certificates_as_the_url_says", Database::mariadb);
}

#[test]
#[ignore = "MySQL takes long to initialize"]
fn mysql_verifies_certificates_as_the_url_says() {
    verifies_certificates("access::mysql_verifies_certificates_as_the_url_says", Database::mysql);
}

/// Runs the test `name` again in a process in which the server's CA is also the system's.
fn verifies_certificates(name: &str, start: impl FnOnce(&[String]) -> Database) {
    const FILES: &str = "LEVADA_TEST_CERTIFICATES";
    let Ok(files) = env::var(FILES) else {
        let files = tempfile::tempdir().unwrap();
        let mut child = Command::new(env::current_exe().unwrap());
        child.args(["--exact", name, "--include-ignored", "--nocapture"]);
        assert!(
            child.env(FILES, files.path()).env("SSL_CERT_FILE", files.path().join("ca")).status().unwrap().success()
        );
        assert!(files.path().join("ca").exists(), "the test {name} did not run");
        return;
    };
    let at = |name: &str| format!("{files}/{name}");
    let parameters = |name: &str| {
        let mut parameters = CertificateParams::new([name.to_owned()]).unwrap();
        parameters.distinguished_name.push(DnType::CommonName, name);
        parameters
    };
    let authority = |name: &str| {
        let mut parameters = parameters(name);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap();
        fs::write(at(name), issuer.pem()).unwrap();
        issuer
    };
    let (ca, _) = (authority("ca"), authority("other"));
    for name in ["localhost", "client"] {
        let key = KeyPair::generate().unwrap();
        let certificate = parameters(name).signed_by(&key, &ca).unwrap().pem();
        fs::write(at(&format!("{name}.store")), format!("{certificate}{}", key.serialize_pem())).unwrap();
        fs::write(at(&format!("{name}.crt")), certificate).unwrap();
        fs::write(at(&format!("{name}.key")), key.serialize_pem()).unwrap();
    }
    let options = [("ca", "ca"), ("cert", "localhost.crt"), ("key", "localhost.key")];
    let database = start(&options.map(|(option, file)| format!("--ssl-{option}={}", at(file))));
    database.sql("CREATE USER p@localhost IDENTIFIED BY 's3cret'; GRANT ALL ON d.* TO p@localhost");
    database.sql("CREATE USER s@localhost REQUIRE SSL; CREATE USER x@localhost REQUIRE X509; GRANT ALL ON d.* TO s@localhost, x@localhost");
    let definition = confluent().info().config_def;
    for (host, query, error) in [
        ("127.0.0.1", "user=s", None),
        ("127.0.0.1", "user=s&useSSL=false", Some("Access denied")),
        ("127.0.0.1", "user=s&sslMode=VERIFY_CA&sslrootcert=@ca", None),
        ("127.0.0.1", "user=s&sslMode=VERIFY_CA&sslrootcert=@other", Some("TLS with")),
        ("127.0.0.1", "user=s&sslMode=VERIFY_IDENTITY&sslrootcert=@ca", Some("TLS with")),
        ("localhost", "user=s&sslMode=verify-full&serverSslCert=@ca", None),
        ("localhost", "user=s&sslMode=VERIFY_IDENTITY&sslrootcert=@missing", Some("cannot be read")),
        ("localhost", "user=s&sslMode=VERIFY_IDENTITY", None),
        ("localhost", "user=s&sslMode=VERIFY_IDENTITY&sslrootcert=@other", Some("TLS with")),
        ("localhost", "user=s&sslMode=sure", Some("sslMode must be")),
        // MySQL authenticates the first of these in full, and the second from its cache.
        ("localhost", "user=p&password=s3cret&sslMode=VERIFY_CA&sslrootcert=@ca", None),
        ("localhost", "user=p&password=s3cret&sslMode=VERIFY_IDENTITY&sslrootcert=@ca", None),
        ("localhost", "user=p&password=wrong&sslMode=VERIFY_CA&sslrootcert=@ca", Some("Access denied")),
        ("localhost", "user=x&sslMode=VERIFY_CA&sslrootcert=@ca&sslcert=@client.crt&sslkey=@client.key", None),
        ("localhost", "user=x", Some("Access denied")),
        ("localhost", "user=x&sslcert=@client.crt&sslkey=@client.key", None),
        ("localhost", "user=x&clientCertificateKeyStoreUrl=file:@client.store", None),
    ] {
        let url = format!("jdbc:mysql://{host}:{}/d?{}", database.port(), query.replace('@', &at("")));
        let config = database.config(&[("connection.url", &url)]);
        match (definition.check(&config), error) {
            (Ok(()), None) => assert_eq!(definition.advice(&config), [], "{query}"),
            (Err(found), Some(error)) => assert!(found.0[0].message.contains(error), "{query}: {found:?}"),
            (found, _) => panic!("{query}: {found:?}"),
        }
    }
    let url = format!("jdbc:mysql://localhost:{}/d?user=s&sslMode=VERIFY_CA&sslrootcert={}", database.port(), at("ca"));
    let mut sink = database.sink(&[CREATE[0], ("connection.url", &url)]);
    sink.put(&[row(0, 1, &"x".repeat(900_000))]).unwrap();
    sink.stop();
    assert_eq!(database.sql("SELECT length(name) FROM t"), ["900000"]);
}
