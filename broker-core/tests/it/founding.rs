//! Empty nodes with identical settings form one cluster, whenever their power is cut.

use std::collections::BTreeSet;

use levada_broker::{Broker, StartError};
use levada_env::time::{Duration, sleep};
use levada_env::{Env, Rng, SystemRng};

use crate::machines::{Backup, Machines, eventually};
use crate::support::config;

const ALL: [i32; 3] = [1, 2, 3];

/// Restarts nodes that have ended until all are ready, and returns their one cluster id.
async fn cluster_id(nodes: &mut Machines) -> String {
    let mut ids = BTreeSet::new();
    for machine in ALL {
        eventually("the node is ready", async || nodes[machine].supervise().await.map(drop)).await;
    }
    for machine in ALL {
        let broker = nodes[machine].broker();
        assert_eq!(broker.image().brokers.keys().copied().collect::<Vec<_>>(), ALL);
        ids.insert(broker.cluster_id().to_string());
    }
    assert_eq!(ids.len(), 1, "{ids:?}");
    ids.pop_first().unwrap()
}

async fn found_with_power_cuts(cuts: &[(i32, u64)]) -> Machines {
    let mut nodes = Machines::identical(3);
    for machine in ALL {
        nodes[machine].spawn();
    }
    for (machine, after_ms) in cuts {
        sleep(Duration::from_millis(*after_ms)).await;
        nodes[*machine].kill().await;
        nodes[*machine].spawn();
    }
    cluster_id(&mut nodes).await;
    nodes
}

#[tokio::test]
async fn a_wiped_founder_waits_for_the_others_and_rejoins() {
    let mut nodes = found_with_power_cuts(&[(1, 250), (2, 20), (3, 20)]).await;
    let before = cluster_id(&mut nodes).await;
    let founder = ALL.into_iter().find(|machine| nodes[*machine].broker().node_id() == 1).unwrap();
    nodes.power_cut().await;
    nodes[founder].restore(&Backup::new());
    nodes[founder].spawn();
    for machine in ALL.into_iter().filter(|machine| *machine != founder) {
        nodes[machine].spawn();
    }
    assert_eq!(cluster_id(&mut nodes).await, before);
    assert_eq!(nodes[founder].broker().node_id(), 1);
}

#[tokio::test]
#[ignore = "takes a minute"]
async fn random_power_cuts_during_the_founding_leave_one_cluster() {
    for _ in 0..15 {
        let mut random = [0; 16];
        SystemRng.fill(&mut random);
        let cuts: Vec<_> = random.chunks(2).map(|pair| (i32::from(pair[0] % 3) + 1, u64::from(pair[1]))).collect();
        println!("{cuts:?}");
        found_with_power_cuts(&cuts).await;
    }
}

#[tokio::test]
async fn settings_that_cannot_form_a_cluster_are_rejected() {
    let error = async |join: Option<&str>, secret: Option<&str>| -> StartError {
        let dir = tempfile::tempdir().unwrap();
        let mut config = config(dir.path(), &[("listeners", "PLAINTEXT://127.0.0.1:0")]);
        (config.join, config.initial_nodes) = (join.map(str::to_owned), Some(3));
        config.join_secret = secret.map(str::to_owned);
        Broker::start(Env::real(), config).await.err().unwrap()
    };
    assert!(error(None, None).await.to_string().contains("add --join"));
    assert!(
        error(Some("127.0.0.1:1, localhost"), None).await.to_string().contains("`localhost`, which is not HOST:PORT")
    );
    assert!(error(Some("127.0.0.1:1"), Some("short")).await.to_string().contains("at least 16 characters"));
}
