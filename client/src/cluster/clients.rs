//! Creates the clients of a cluster, each with its own connections.

use super::Cluster;
use crate::{Admin, ClientError, Consumer, ConsumerOptions, PartitionReader, Producer, ProducerOptions, ReaderOptions};
use std::{sync::Arc, time::Duration};

impl Cluster {
    /// A producer on the current runtime.
    pub async fn producer(&self, client_id: &str, options: ProducerOptions) -> Result<Producer, ClientError> {
        Producer::new(Arc::new(self.for_client(client_id)), options).await
    }

    /// A member of a group, which joins with its first poll, on the current runtime.
    pub fn consumer(&self, client_id: &str, options: ConsumerOptions) -> Consumer {
        Consumer::subscribe(Arc::new(self.for_client(client_id)), options)
    }

    /// A reader of single partitions.
    pub fn reader(&self, client_id: &str, options: ReaderOptions) -> PartitionReader {
        PartitionReader::new(Arc::new(self.for_client(client_id)), options)
    }

    /// An admin client. Each call has `deadline` to complete, including retries.
    pub fn admin(&self, deadline: Duration) -> Admin {
        Admin::new(Arc::new(self.clone()), deadline)
    }
}
