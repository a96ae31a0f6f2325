//! A stage as the runtime calls it: with records instead of bytes.

use super::{BatchRecord, OpenStage, Outcome, RawStage, StageClass, StageRequest, read_outcomes};
use crate::{Config, Result};

/// The size of a request, unless its only record is larger. It leaves the response room to grow within the protocol's limit.
const MAX_REQUEST_BYTES: usize = 4 << 20;
/// Records in a request.
const MAX_REQUEST_RECORDS: usize = 16_384;

/// One configured stage. It is opened by its first use, so creating it never blocks.
pub struct Stage {
    open: OpenStage,
    connector: Config,
    request: StageRequest,
    instance: Option<Box<dyn RawStage>>,
    /// How many records are likely to fit into a request.
    request_records: usize,
}

impl Stage {
    /// A stage of `class` with its own keys `config`, for the connector with the configuration `connector`.
    pub fn new(class: &StageClass, connector: &Config, config: Config, is_key: bool) -> Self {
        let request = StageRequest { kind: class.info.kind, class: class.info.class.clone(), config, is_key };
        let (open, connector) = (OpenStage::clone(&class.open), connector.clone());
        Self { open, connector, request, instance: None, request_records: MAX_REQUEST_RECORDS }
    }

    /// Full class name.
    pub fn class(&self) -> &str {
        &self.request.class
    }

    /// Opens the instance now, unless it is open. May start a process.
    pub fn open(&mut self) -> Result<()> {
        self.instance().map(|_| ())
    }

    fn instance(&mut self) -> Result<&mut Box<dyn RawStage>> {
        let instance = match self.instance.take() {
            Some(instance) => instance,
            None => (self.open)(&self.connector, &self.request)?,
        };
        Ok(self.instance.insert(instance))
    }

    /// Makes one call, and returns the outcomes of the first records: at least one, unless `records` is empty. The stage has not
    /// seen the others. An error means that the stage itself is broken; it is no failure of a record.
    pub fn apply<R: BatchRecord>(&mut self, records: &[R]) -> Result<Vec<Outcome<R>>> {
        if records.is_empty() {
            return Ok(Vec::new());
        }
        let mut count = records.len().min(self.request_records);
        let batch = loop {
            match R::write_batch(records.get(..count).unwrap_or(records)) {
                Ok(batch) => {
                    let fitting = count.saturating_mul(MAX_REQUEST_BYTES / 4 * 3) / batch.len().max(1);
                    self.request_records = fitting.clamp(1, MAX_REQUEST_RECORDS);
                    if batch.len() <= MAX_REQUEST_BYTES || count == 1 {
                        break batch;
                    }
                    count = self.request_records;
                }
                Err(error) if count == 1 => return Ok(vec![Outcome::Failed(error)]),
                Err(_) => count /= 2,
            }
        };
        read_outcomes(self.instance()?.apply(&batch)?, count)
    }
}

impl std::fmt::Debug for Stage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Stage").field("class", &self.request.class).finish_non_exhaustive()
    }
}
