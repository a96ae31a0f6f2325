//! The sink's preview: the table that a record would create, and the statement that would write it.

use super::{
    ddl, plan,
    script::{Script, Step},
    statement::Values,
    target::Target,
};
use crate::{
    catalog::{self, Table, UniqueKey},
    error::{Error, Result},
};
use levada_connector_api::{ConnectorError, PlannedWrite, SinkRecord};
use levada_connector_kit::jdbc::sink::{
    event::Change,
    field_selection::wanted,
    naming::TableName,
    preview::{self, Statements},
};
use std::sync::Arc;

pub(super) fn writes(target: &Target, records: &[SinkRecord]) -> Result<Vec<PlannedWrite>, ConnectorError> {
    preview::plan(&target.settings, records, |name, record, change| describe(target, name, record, change))
}

fn describe(target: &Target, name: &TableName, record: &SinkRecord, change: &Change<'_>) -> Result<Statements> {
    let (settings, backend) = (&target.settings, target.settings.url.backend);
    catalog::check_name(backend, name, settings.keys.table)?;
    let sql = catalog::quoted(backend, name);
    if matches!(change, Change::Truncate) {
        return Ok(Statements { create: None, write: format!("DELETE FROM {sql}") });
    }
    let fields = wanted(settings, record).map_err(Error::Record)?;
    let columns =
        fields.iter().map(|field| ddl::column(backend, target, field, &fields)).collect::<Result<Vec<_>>>()?;
    let create =
        (settings.create && record.value_schema.is_some()).then(|| ddl::table_for(backend, &sql, &fields, &columns));
    let key = UniqueKey {
        columns: fields.iter().filter(|field| field.key).map(|field| field.name.clone()).collect(),
        is_prefix: false,
    };
    let columns = columns.into_iter().map(|new| new.column).collect();
    let table = Table { name: name.clone(), sql, version: String::new(), columns, unique_keys: vec![key] };
    let plan = Arc::new(plan::finish(backend, target, Arc::new(table), fields, record)?);
    let (mut values, mut script) = (Values::default(), Script::new(backend, usize::MAX));
    values.encode(target, &plan, record, change)?;
    values.mask();
    match change {
        Change::Delete => script.delete(&plan, &values)?,
        _ => script.write(&plan, &values, settings.insert_mode, false)?,
    }
    let shown = |step| match step {
        Step::Run(_, sql) => sql,
        Step::UpdateOrInsert(_, update, insert) => [update, insert].join(&b";\n-- If no row matches:\n"[..]),
    };
    let write: Vec<u8> = script.finish().into_iter().flat_map(shown).collect();
    Ok(Statements { create, write: String::from_utf8_lossy(&write).into_owned() })
}
