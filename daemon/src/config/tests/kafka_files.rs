//! Tests Apache Kafka's own configuration files, and common changes to them.

use crate::config::{ConfigFile, Inputs, Settings, Table, all_keys, keys, resolve::ConfigError};
use levada_broker::BrokerConfig;
use std::path::Path;

/// What config/server.properties of Kafka 4.3 sets.
const SERVER: &str = "process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
log.dirs=/tmp/kraft-combined-logs
num.partitions=1
num.recovery.threads.per.data.dir=1
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
log.retention.hours=168
log.segment.bytes=1073741824
log.retention.check.interval.ms=300000
";

/// What config/server.properties of Kafka 3.9 sets, without what is the same above.
const SERVER_3: &str = "broker.id=0
log.dirs=/tmp/kafka-logs
zookeeper.connect=localhost:2181
zookeeper.connection.timeout.ms=18000
group.initial.rebalance.delay.ms=0
";

/// What config/connect-distributed.properties sets.
const WORKER: &str = "bootstrap.servers=localhost:9092
group.id=connect-cluster
key.converter=org.apache.kafka.connect.json.JsonConverter
value.converter=org.apache.kafka.connect.json.JsonConverter
key.converter.schemas.enable=true
value.converter.schemas.enable=true
offset.storage.topic=connect-offsets
offset.storage.replication.factor=1
config.storage.topic=connect-configs
config.storage.replication.factor=1
status.storage.topic=connect-status
status.storage.replication.factor=1
offset.flush.interval.ms=10000
";

fn resolve(files: &[&str], flags: &[(&str, &str)]) -> Result<Settings, ConfigError> {
    let file =
        |(number, text): (usize, &&str)| ConfigFile { name: format!("{number}.properties"), text: (*text).into() };
    let flags = flags.iter().map(|(key, value)| ("--set".into(), (*key).into(), (*value).into())).collect();
    Settings::resolve(
        &all_keys(),
        &Inputs { files: files.iter().enumerate().map(file).collect(), flags, ..Inputs::default() },
    )
}

fn broker(settings: &Settings) -> BrokerConfig {
    BrokerConfig::from_map(Path::new("/data"), &settings.given(Table::Broker)).unwrap()
}

#[test]
fn apaches_own_files_work_as_they_are_with_two_lines_of_warning() {
    let settings = resolve(&[SERVER, WORKER], &[]).unwrap();
    let broker = broker(&settings);
    assert_eq!((broker.node_id, broker.listeners.len(), broker.listeners[0].port), (1, 1, 9092));
    assert_eq!(settings.get(keys::worker::GROUP_ID), "connect-cluster");
    let [dirs, others] = settings.warnings() else { panic!("{:#?}", settings.warnings()) };
    assert!(
        dirs.contains("`/tmp/kraft-combined-logs` (from 0.properties)") && dirs.contains("node.data.dir"),
        "{dirs}"
    );
    assert!(
        others.contains("num.io.threads, num.network.threads, ") && others.ends_with("(from 0.properties)"),
        "{others}"
    );

    // config/broker.properties is that of a cluster's second node.
    assert_eq!(self::broker(&resolve(&[SERVER, "process.roles=broker\nnode.id=2"], &[]).unwrap()).node_id, 2);
    assert_eq!(self::broker(&resolve(&[SERVER_3], &[]).unwrap()).node_id, 0);
}

#[test]
fn overriding_the_port_drops_the_advertised_address_of_the_file() {
    let settings = resolve(&[SERVER, WORKER], &[("broker.listeners", "127.0.0.1:19092")]).unwrap();
    assert!(broker(&settings).advertised_listeners.is_empty());
    let text = settings.warnings().join("\n");
    assert!(text.contains("advertised.listeners") && text.contains("worker.bootstrap.servers"), "{text}");
    // An address that the user chose is kept.
    let chosen = "listeners=PLAINTEXT://:9092\nadvertised.listeners=PLAINTEXT://kafka.example:9092";
    let settings = resolve(&[chosen], &[("broker.listeners", "127.0.0.1:19092")]).unwrap();
    assert_eq!(broker(&settings).advertised_listeners[0].host, "kafka.example");
}

#[test]
fn a_custom_authorizer_is_rejected() {
    let error = resolve(&["authorizer.class.name=com.example.OwnAuthorizer"], &[]).unwrap_err().to_string();
    assert!(error.contains("authorizer.class.name") && error.contains("StandardAuthorizer"), "{error}");
}

#[test]
fn unsupported_data_or_safety_settings_are_rejected_until_overridden() {
    let cases = [
        ("log.cleaner.enable=false", "log.cleaner.enable", "true"),
        ("remote.log.storage.system.enable=true", "remote.log.storage.system.enable", "false"),
        ("controller.quorum.voters=1@a:9093,2@b:9093", "controller.quorum.voters", "1@a:9093"),
        ("principal.builder.class=com.example.Own", "principal.builder.class", ""),
        ("process.roles=controller", "process.roles", "broker"),
        ("key.converter=X\nrest.extension.classes=Login", "rest.extension.classes", ""),
        ("key.converter=X\nbootstrap.servers=kafka.example", "bootstrap.servers", ""),
    ];
    for (file, key, fix) in cases {
        let error = resolve(&[file], &[]).unwrap_err();
        assert_eq!(error.0.len(), 1, "{error}");
        assert!(error.0[0].contains(key) && error.0[0].contains("(from 0.properties)"), "{error}");
        resolve(&[file], &[(key, fix)]).unwrap();
    }
}

#[test]
fn a_file_of_a_larger_cluster_warns_about_its_replicas() {
    let settings = resolve(&["default.replication.factor=3\nmin.insync.replicas=2"], &[]).unwrap();
    let [factor, least] = settings.warnings() else { panic!("{:#?}", settings.warnings()) };
    assert!(
        factor.contains("default.replication.factor = `3` (from 0.properties): with fewer than 3 nodes"),
        "{factor}"
    );
    assert!(least.contains("acks=all"), "{least}");
}

#[test]
fn the_workers_servers_may_be_this_node_by_any_of_its_names() {
    let advertised = "advertised.listeners=PLAINTEXT://kafka.example:9092";
    for servers in ["127.0.0.1:9092", "localhost:9092", "kafka.example:9092", "PLAINTEXT://kafka.example:9092"] {
        let settings = resolve(&[advertised, &format!("key.converter=X\nbootstrap.servers={servers}")], &[]).unwrap();
        assert_eq!(settings.warnings(), [""; 0], "{servers}");
        assert_eq!(crate::config::external_servers(&settings), None, "{servers}");
    }
}

#[test]
fn other_servers_are_an_external_cluster() {
    let settings = resolve(&["key.converter=X\nbootstrap.servers=SSL://a.example:9092, b.example:9093"], &[]).unwrap();
    assert_eq!(crate::config::external_servers(&settings).unwrap(), ["a.example:9092", "b.example:9093"]);
}

#[test]
fn typos_are_rejected_and_unknown_keys_are_skipped_as_in_kafka() {
    let error = resolve(&["num.partition=3"], &[]).unwrap_err().to_string();
    assert!(error.contains("did you mean `num.partitions`?"), "{error}");
    let settings = resolve(&["confluent.license=x\nlistener.name.inside.ssl.keystore.password=x"], &[]).unwrap();
    let text = settings.warnings().join("\n");
    assert!(text.contains("neither Kafka nor Levada knows them: confluent.license (from"), "{text}");
}

#[test]
fn a_listener_security_key_is_never_ignored_silently() {
    let with = |key: &str| resolve(&["listeners=SSL://localhost:1"], &[(key, "required")]);
    assert_eq!(with("listener.name.ssl.ssl.client.auth").unwrap().warnings(), [""; 0]);
    let error = with("listener.name.SSL.ssl.client.auth").unwrap_err().to_string();
    assert!(error.contains("in lower case, listener.name.ssl.ssl.client.auth"), "{error}");
    let settings = with("listener.name.outside.ssl.client.auth").unwrap();
    assert!(
        settings.warnings().join("").contains("broker.listeners has no listener outside"),
        "{:?}",
        settings.warnings()
    );
}

#[test]
fn keys_for_tls_without_a_table_are_the_brokers() {
    let settings = resolve(&[], &[("ssl.keystore.location", "a"), ("worker.ssl.keystore.location", "b")]).unwrap();
    assert_eq!(settings.table(Table::Broker)["ssl.keystore.location"], "a");
    assert_eq!(settings.table(Table::Worker)["ssl.keystore.location"], "b");
}

#[test]
fn keys_that_begin_like_a_table_are_found_without_one() {
    for key in ["node.id", "broker.id", "broker.node.id"] {
        assert_eq!(broker(&resolve(&[], &[(key, "2")]).unwrap()).node_id, 2, "{key}");
    }
    assert_eq!(broker(&resolve(&[], &[("broker.rack", "r1")]).unwrap()).rack.as_deref(), Some("r1"));
    let environment =
        vec![("LEVADA_NODE_ID".to_owned(), "3".to_owned()), ("LEVADA_BROKER_NUM_IO_THREADS".into(), "8".into())];
    let settings = Settings::resolve(&all_keys(), &Inputs { environment, ..Inputs::default() }).unwrap();
    assert_eq!((broker(&settings).node_id, settings.warnings().len()), (3, 1));
}
