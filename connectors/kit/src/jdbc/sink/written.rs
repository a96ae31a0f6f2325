//! Reads a connector's rows of the offset table, without claiming them.

use super::{
    Dialect,
    database::{DriverResult, SinkError},
    mirror::Mirroring,
    naming::TableName,
    verify::Verify,
};
use crate::{jdbc::TableId, problems::Problems};
use levada_connector_api::{Config, Result, TopicPartition, verify::Written};
use std::sync::Arc;

/// `None` without exactly-once delivery.
pub(super) fn offsets<D: Mirroring + Verify>(
    dialect: Dialect,
    config: &Config,
) -> Result<Option<Vec<(TopicPartition, Written)>>> {
    let database = D::new(dialect, config).map_err(|error| error.into_connector_error(dialect.key_names()))?;
    let Some(name) = database.settings().offsets_table_name()? else { return Ok(None) };
    let mut rows = Vec::new();
    database.run_alteration(Box::pin(async {
        let mut connection = database.connect_to_read(&database.dialer(Arc::new(Problems::new(drop)))?).await?;
        if database.load_table(&mut connection, &name).await?.is_some() {
            let backend = D::backend(&connection);
            let sql = format!(
                "SELECT topic, {}, next_offset FROM {} WHERE connector = {}",
                backend.quote("partition"),
                TableId { schema: name.schema.clone().unwrap_or_default(), name: name.name.clone() }
                    .quoted_for(backend),
                D::literal(&connection, config.get("name").map_or("", |name| name.trim()))
            );
            rows = D::query(&mut connection, &format!("table {name} cannot be read"), &sql).await?;
        }
        D::close(connection).await;
        Ok(())
    }))?;
    let parse = |row: Vec<String>| {
        let [topic, partition, next] = <[String; 3]>::try_from(row).ok()?;
        Some((
            TopicPartition { topic: topic.into(), partition: partition.parse().ok()? },
            Written::Below(next.parse().ok()?),
        ))
    };
    Ok(rows.into_iter().map(parse).collect())
}
