//! The CSV directory source on one file, without a worker.

use crate::Error;
use levada_connector_api::{
    Result as ConnectorResult, SourceConnector, SourceOffset, SourcePartition, SourceRecord, SourceTask,
    SourceTaskContext,
};
use levada_connector_file::SpoolDir;
use std::{fmt::Write, fs, sync::Arc, time::Duration};
use tempfile::TempDir;

const SCHEMA: &str = r#"{"name": "Row", "type": "STRUCT", "isOptional": false, "fieldSchemas": {
    "id": {"type": "INT64"}, "name": {"type": "STRING", "isOptional": true},
    "amount": {"type": "FLOAT64", "isOptional": true},
    "day": {"type": "INT64", "name": "org.apache.kafka.connect.data.Timestamp", "isOptional": true}}}"#;

/// A started task whose input is a file of [`crate::Shape::Row`].
pub struct CsvSource {
    task: Box<dyn SourceTask>,
    rows: usize,
    _home: TempDir,
}

impl CsvSource {
    /// Writes a file with `rows` rows, and starts the task.
    pub fn new(rows: usize) -> Result<Self, Error> {
        let home = tempfile::tempdir()?;
        let keys = [
            ("topic", "rows"),
            ("input.file.pattern", ".*csv"),
            ("csv.first.row.as.header", "true"),
            ("value.schema", SCHEMA),
        ];
        let mut config: levada_connector_api::Config =
            keys.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        for key in ["input.path", "finished.path", "error.path"] {
            fs::create_dir(home.path().join(key))?;
            config.insert(key.to_owned(), home.path().join(key).display().to_string());
        }
        let mut text = "id,name,amount,day\n".to_owned();
        for number in 0..rows {
            let (amount, day) = (number as f64 / 4.0, number % 28 + 1);
            writeln!(text, "{number},\"name {number:<58}\",{amount:.2},2024-02-{day:02} 12:00:00")?;
        }
        fs::write(home.path().join("input.path/rows.csv"), text)?;
        let mut task = SpoolDir::csv().task();
        task.start(Arc::new(NoOffsets), config)?;
        Ok(Self { task, rows, _home: home })
    }

    /// Polls until the file is read, its validation included.
    pub fn read_all(&mut self, mut each: impl FnMut(SourceRecord)) -> Result<(), Error> {
        while self.rows > 0 {
            let records = self.task.poll(Duration::from_secs(1))?.records;
            self.rows = self.rows.checked_sub(records.len()).ok_or("more records than rows")?;
            records.into_iter().for_each(&mut each);
        }
        Ok(())
    }
}

struct NoOffsets;

impl SourceTaskContext for NoOffsets {
    fn connector(&self) -> &'static str {
        "csv"
    }

    fn task(&self) -> usize {
        0
    }

    fn offsets(&self, partitions: &[SourcePartition]) -> ConnectorResult<Vec<Option<SourceOffset>>> {
        Ok(vec![None; partitions.len()])
    }

    fn cancelled(&self) -> bool {
        false
    }

    fn wait(&self, timeout: Duration) -> bool {
        std::thread::sleep(timeout);
        false
    }
}
