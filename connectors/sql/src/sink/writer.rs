//! Writes a batch in transactions. If the database rejects a row, the transactions shrink by halves until it is alone.

use super::{
    ledger::Ledger,
    plan::{Plans, table_name},
    script::{Script, Step},
    statement::Values,
    target::Target,
};
use crate::{
    catalog::Table,
    connection::Connection,
    error::{Class, Error, Result},
};
use levada_connector_api::{ConnectorError, SinkRecord, SinkTaskContext, TopicPartition};
use levada_connector_kit::jdbc::sink::{
    claims,
    event::{self, Change},
};
use std::{
    collections::{HashMap, HashSet},
    ops::Range,
    sync::Arc,
};

/// The SQL of one transaction, beyond its last record (invariant 9).
const MAX_BYTES: usize = 8 << 20;

/// How far a batch has come. The same records come again after a transient error.
#[derive(Default)]
struct Progress {
    /// The batch's first record and its length.
    batch: Option<(Arc<str>, i32, i64, usize)>,
    committed: usize,
    reported: HashSet<usize>,
}

/// A transaction that is ready to run.
struct Prepared {
    steps: Vec<Step>,
    /// The descriptions that it relies on.
    tables: Vec<Arc<Table>>,
    /// The index after its last record.
    end: usize,
}

pub(super) struct Writer {
    pub target: Target,
    pub context: Arc<dyn SinkTaskContext>,
    pub ledger: Option<Ledger>,
    pub plans: Plans,
    /// Why some records of the batch could not get a schema, by index.
    pub untyped: HashMap<usize, String>,
    progress: Progress,
}

impl Writer {
    pub(super) fn new(target: Target, context: Arc<dyn SinkTaskContext>) -> Result<Self> {
        let ledger = Ledger::new(&target.settings, context.connector())?;
        Ok(Self {
            target,
            context,
            ledger,
            plans: Plans::default(),
            untyped: HashMap::new(),
            progress: Progress::default(),
        })
    }

    /// Claims new partitions, and stores the offsets of records that wrote nothing.
    pub(super) async fn store(
        &mut self,
        connection: &mut Connection,
        consumed: &[(TopicPartition, i64)],
    ) -> Result<()> {
        let Some(ledger) = &mut self.ledger else { return Ok(()) };
        ledger.claim(connection, &*self.context).await?;
        let behind = ledger.state.behind(consumed);
        self.commit(connection, Vec::new(), &[], &behind).await
    }

    /// Writes a batch. After an error the connection may be in a transaction, and must be dropped.
    pub(super) async fn write(&mut self, connection: &mut Connection, records: &[SinkRecord]) -> Result<()> {
        let batch = records
            .first()
            .map(|first| (Arc::clone(first.original_topic()), first.partition, first.offset, records.len()));
        if self.progress.batch != batch {
            self.progress = Progress { batch, ..Progress::default() };
        }
        self.store(connection, &[]).await?;
        let mut window = records.len();
        while self.progress.committed < records.len() {
            let from = self.progress.committed;
            let range = from..records.len().min(from + window);
            let isolated = range.len() == 1;
            let Prepared { steps, tables, end } = self.prepare(connection, records, range).await?;
            let offsets = if self.ledger.is_some() { claims::offsets_after(&records[from..end]) } else { Vec::new() };
            match self.commit(connection, steps, &tables, &offsets).await {
                Ok(()) => (self.progress.committed, window) = (end, records.len().min(window * 2)),
                Err(error) if error.class() == Class::Row => {
                    match connection.run("the transaction cannot be rolled back", "ROLLBACK").await {
                        // A trigger has made SQLite roll back already.
                        Err(error) if connection.is_sqlite() && error.code() == Some(1) => {}
                        rolled_back => drop(rolled_back?),
                    }
                    verify(connection, &tables).await?;
                    if isolated {
                        self.report(records, from, &error.to_string())?;
                        self.progress.committed = end;
                    }
                    window = ((end - from) / 2).max(1);
                }
                Err(error) => return Err(error),
            }
        }
        self.progress = Progress::default();
        Ok(())
    }

    /// Encodes the first records of `range`, and reports those that cannot be encoded.
    async fn prepare(
        &mut self,
        connection: &mut Connection,
        records: &[SinkRecord],
        range: Range<usize>,
    ) -> Result<Prepared> {
        let mut script = Script::new(connection.backend, connection.max_packet_bytes);
        let (mut values, mut tables, mut invalid) = (Values::default(), Vec::new(), Vec::new());
        let (isolated, mut end) = (range.len() == 1, range.start);
        while end < range.end && script.bytes() < MAX_BYTES {
            let (index, record) = (end, &records[end]);
            end += 1;
            let is_stored =
                |ledger: &Ledger| ledger.state.has(record.original_topic(), record.partition, record.offset);
            if self.progress.reported.contains(&index) || self.ledger.as_ref().is_some_and(is_stored) {
                continue;
            }
            let added = match self.untyped.get(&index) {
                Some(reason) => Err(Error::Record(reason.clone())),
                None => self.add(connection, record, (&mut script, &mut values, &mut tables), isolated).await,
            };
            match added {
                Err(error) if error.class() == Class::Row => invalid.push((index, error.to_string())),
                other => other?,
            }
        }
        if !invalid.is_empty() {
            verify(connection, &tables).await?;
        }
        for (index, reason) in invalid {
            self.report(records, index, &reason)?;
        }
        Ok(Prepared { steps: script.finish(), tables, end })
    }

    async fn add(
        &mut self,
        connection: &mut Connection,
        record: &SinkRecord,
        (script, values, tables): (&mut Script, &mut Values, &mut Vec<Arc<Table>>),
        isolated: bool,
    ) -> Result<()> {
        let (target, settings) = (&self.target, &self.target.settings);
        let change = event::change(record, settings).map_err(Error::Record)?;
        let plan = match change {
            Change::Skip => None,
            Change::Truncate => {
                let name = table_name(settings, record)?;
                if let Some(table) = Box::pin(self.plans.table(connection, settings, &name)).await? {
                    script.truncate(table);
                }
                None
            }
            _ => match self.plans.known(settings, record)? {
                None => Box::pin(self.plans.create(connection, target, record)).await?,
                known => known,
            },
        };
        let Some(plan) = plan else { return Ok(()) };
        if !tables.iter().rev().any(|table| Arc::ptr_eq(table, &plan.table)) {
            tables.push(Arc::clone(&plan.table));
        }
        values.encode(target, &plan, record, &change)?;
        match change {
            Change::Delete => script.delete(&plan, values),
            _ => script.write(&plan, values, settings.insert_mode, isolated),
        }
    }

    async fn commit(
        &mut self,
        connection: &mut Connection,
        steps: Vec<Step>,
        tables: &[Arc<Table>],
        offsets: &[(TopicPartition, i64)],
    ) -> Result<()> {
        if steps.is_empty() && offsets.is_empty() {
            return Ok(());
        }
        if self.ledger.is_some() {
            // The stored offsets lead: the records that they skip must be safe in the dead letter queue.
            self.context.flush_reports()?;
        }
        connection.begin().await?;
        if let Some(ledger) = &self.ledger {
            ledger.advance(connection, offsets).await?;
        }
        for step in steps {
            match step {
                Step::Run(table, sql) => drop(run(connection, &table, sql).await?),
                Step::UpdateOrInsert(table, update, insert) => {
                    if run(connection, &table, update).await? == 0 {
                        run(connection, &table, insert).await?;
                    }
                }
            }
        }
        verify(connection, tables).await?;
        connection.run("the batch cannot be committed", "COMMIT").await?;
        if let Some(ledger) = &mut self.ledger {
            ledger.state.advanced(offsets);
        }
        Ok(())
    }

    /// Hands a record to the connector's error handling, once.
    fn report(&mut self, records: &[SinkRecord], index: usize, reason: &str) -> Result<()> {
        let record = &records[index];
        if !self.progress.reported.contains(&index) {
            let place =
                format!("topic {}, partition {}, offset {}", record.original_topic(), record.partition, record.offset);
            self.context.report(record, ConnectorError::data(format!("{reason} ({place})")))?;
            self.progress.reported.insert(index);
        }
        Ok(())
    }
}

async fn run(connection: &mut Connection, table: &Table, sql: Vec<u8>) -> Result<u64> {
    let sql = String::from_utf8(sql).map_err(|_| Error::Record("a value is not valid UTF-8".to_owned()))?;
    connection.run(&format!("table {} cannot be written", table.name), sql).await
}

async fn verify(connection: &mut Connection, tables: &[Arc<Table>]) -> Result<()> {
    for table in tables {
        table.verify(connection).await?;
    }
    Ok(())
}
