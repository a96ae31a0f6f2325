//! The sink's preview. It does not contact the database, so it describes each table as the sink would create it.

use super::{
    Settings,
    event::{self, Change},
    naming::TableName,
    typing::Typings,
};
use levada_connector_api::{PlannedWrite, Result, SinkRecord};

/// The SQL for one record.
#[derive(Debug, Default)]
pub struct Statements {
    /// The `CREATE TABLE` for its fields; `None` if it has none or the settings create no tables.
    pub create: Option<String>,
    /// The statement, with placeholders for the values.
    pub write: String,
}

/// Groups records by table and statement. `describe` returns the SQL for a record, or the reason to reject it.
pub fn plan<E: std::fmt::Display>(
    settings: &Settings,
    records: &[SinkRecord],
    describe: impl Fn(&TableName, &SinkRecord, &Change<'_>) -> Result<Statements, E>,
) -> Result<Vec<PlannedWrite>> {
    let (records, mut untyped) = match Typings::new(&settings.typing)? {
        Some(mut typings) => {
            typings.rule.check_applies(records)?;
            typings.apply(records)
        }
        None => (records.to_vec(), std::collections::HashMap::new()),
    };
    let mut writes: Vec<PlannedWrite> = Vec::new();
    for (at, record) in records.iter().enumerate() {
        let described = untyped.remove(&at).map_or_else(|| event::change(record, settings), Err).and_then(|change| {
            if matches!(change, Change::Skip) {
                return Ok((String::new(), "-- The record is skipped.".to_owned()));
            }
            let table = settings.table_name(&settings.naming.text(record)?, settings.keys.table)?;
            let Statements { create, write } = describe(&table, record, &change).map_err(|error| error.to_string())?;
            let create =
                create.map(|create| format!("-- If the table does not exist:\n{create};\n")).unwrap_or_default();
            Ok((table.to_string(), format!("{create}{write}")))
        });
        match described {
            Ok((target, detail)) => {
                match writes.iter_mut().find(|known| known.target == target && known.detail == detail) {
                    Some(known) => known.records.push(at),
                    None => writes.push(PlannedWrite::new(vec![at], target, detail)),
                }
            }
            Err(reason) => writes.push(PlannedWrite::rejected(at, reason)),
        }
    }
    Ok(writes)
}
