//! A node alone becomes the first of a cluster, while it runs.
//!
//! Its metadata go through the new consensus' log as they are. A crash before the file `member` is written finds the node alone again, one
//! after it finds the cluster: nothing can change the metadata in between.

use std::net::IpAddr;
use std::sync::Arc;

use super::calls::Place;
use super::identity::{Identity, IdentityError};
use super::node::Cluster;
use levada_broker_log::RAFT_DIR;
use levada_broker_quorum::raft::{Member, NodeId, RaftError, RaftOptions, RaftQuorum};
use levada_broker_quorum::{CLUSTER_LEVEL, METADATA_FEATURE, MetadataImage, MetadataRecord, QuorumError};

/// The founder's id in the consensus. Those that join get offsets of the metadata log, which are above it.
const FIRST: NodeId = 1;

/// The cluster can't be founded; the node goes on alone. The text is for the operator.
#[derive(Debug, thiserror::Error)]
pub enum FoundingError {
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Raft(#[from] RaftError),
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    #[error("this node has no listener that others could reach")]
    NoListener,
    #[error("founding the cluster was interrupted")]
    Interrupted,
}

impl Cluster {
    /// Founds the cluster without waiting for a second node.
    pub async fn found_now(self: &Arc<Self>) -> Result<(), FoundingError> {
        self.found().await.map(drop)
    }

    /// The consensus, founded now if this node was alone until now.
    pub(super) async fn found(self: &Arc<Self>) -> Result<Arc<RaftQuorum>, FoundingError> {
        if let Some(raft) = self.quorum.raft() {
            return Ok(raft);
        }
        // On a task of its own: whoever asked may go away in the middle.
        let cluster = self.clone();
        let founded = tokio::spawn(async move {
            let raft = cluster.quorum.move_to(|image| cluster.clone().import(image)).await?;
            cluster.founded.send_replace(true);
            Ok(raft)
        });
        founded.await.unwrap_or(Err(FoundingError::Interrupted))
    }

    async fn import(self: Arc<Self>, image: Arc<MetadataImage>) -> Result<Arc<RaftQuorum>, FoundingError> {
        let log_dir = &self.config.log_dir;
        Identity::clear(&self.env, log_dir).await?;
        let level = MetadataRecord::FeatureLevel { name: METADATA_FEATURE.to_owned(), level: CLUSTER_LEVEL };
        let first = image.apply(&[level]);
        let options = RaftOptions::new(FIRST, log_dir.join(RAFT_DIR));
        let raft = RaftQuorum::open(&self.env, options, first, Arc::new(self.links.clone())).await?;
        let founded = async {
            let endpoint = self.advertised.first().ok_or(FoundingError::NoListener)?;
            let (broker_id, cluster_id) = (self.config.node_id, image.cluster_id.to_string());
            raft.found(FIRST, Member { id: FIRST, broker_id, address: endpoint.address() }).await?;
            let place = Place { cluster_id, broker_id, raft_id: FIRST };
            // An IP address that `advertise_founder` chose is kept, and replaced when the machine loses it.
            let host = Some(endpoint.host.clone())
                .filter(|host| self.config.initial_nodes.is_some() && host.parse::<IpAddr>().is_ok());
            Identity::new(place, host).write(&self.env, log_dir).await?;
            Ok::<(), FoundingError>(())
        };
        if let Err(error) = founded.await {
            raft.shutdown().await;
            // What is left is cleared by the next attempt, or passed over at the next start.
            let _ = Identity::clear(&self.env, log_dir).await;
            return Err(error);
        }
        // Nobody else can be the controller yet.
        self.lease.confirm(self.env.clock.now());
        tracing::info!(cluster_id = %image.cluster_id, "this node has founded a cluster");
        Ok(raft)
    }
}
