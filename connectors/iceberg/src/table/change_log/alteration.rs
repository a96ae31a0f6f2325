//! Plans the [`Transition`]s that change the schema of a current table, or of a history that is idle or being
//! refilled.
//!
//! One value can turn a decimal column into text. A refill would then reach every consumer of the topic, so the table
//! converts its own rows instead.

use super::link::{LogMode, LogTarget};
use crate::{
    assignment::Assignment,
    error::Failure,
    row::replacement,
    table::{
        Services, now_ms,
        target::loaded,
        transition::{self, Rows, Transition},
    },
};
use levada_connector_api::{ConnectorError, Value};
use levada_iceberg::{Change, DataFile, Field, Schema, Table, TableMetadata, Type, new_snapshot_id};
use levada_java_compat::decimal;

const ROWS_PER_REPORT: usize = 1 << 16;

/// A new schema.
pub(crate) struct Alteration {
    pub schema: Schema,
    /// The indexes of the columns that get the text of a former one.
    conversions: Vec<(usize, Field)>,
    /// Whether the rows need no repair afterwards. Otherwise the commit has no offsets, by which a task that starts
    /// after a crash finds the replaced column.
    pub is_complete: bool,
    /// The table properties that change with it.
    properties: Vec<(String, String)>,
}

impl Alteration {
    pub(crate) fn new(schema: Schema) -> Self {
        Self { schema, conversions: Vec::new(), is_complete: false, properties: Vec::new() }
    }

    /// Stores a description, with the schema that has its names.
    pub(super) fn describing(schema: Schema, properties: Vec<(String, String)>) -> Self {
        Self { is_complete: true, properties, ..Self::new(schema) }
    }

    /// Plans to convert the decimal columns of `stored` that have become text. A decimal does not remember its trailing
    /// zeros, so the text of one of the `id_fields` might not match later changes. A conversion drops the old column, and
    /// so omits the `kept` ones.
    pub(crate) fn convert_decimals(&mut self, stored: &Schema, id_fields: &[String], kept: &[i32]) {
        let fields = &mut self.schema.fields;
        let successor = |old: &Field| {
            fields
                .iter()
                .position(|new| new.name == old.name && replacement::stays_text(new) && new.kind == Type::String)
        };

        let decimals = stored
            .fields
            .iter()
            .filter(|old| matches!(old.kind, Type::Decimal { .. }) && !id_fields.contains(&old.name))
            .filter(|old| !kept.contains(&old.id));
        self.conversions = decimals.filter_map(|old| Some((successor(old)?, old.clone()))).collect();

        // Replaced columns come last, so the indexes stay valid.
        fields.retain(|field| self.conversions.iter().all(|(_, old)| old.id != field.id));
    }

    /// A column of `stored` whose successor has no values in the existing rows.
    pub(crate) fn emptied_column(&self, stored: &Schema) -> Option<String> {
        let kept = stored.fields.iter().filter(|old| self.schema.field(old.id).is_some());
        replacement::replaced_column(&Schema::new(kept.cloned().collect(), Vec::new()), &self.schema)
    }

    /// Converts the rows, and returns the commit. `metadata` is the catalog's.
    fn prepare<M: LogMode>(
        self,
        target: &LogTarget<M>,
        metadata: &TableMetadata,
        services: &Services,
    ) -> Result<Transition, Failure> {
        let table = loaded(target.table.as_ref())?;
        let mut change = self.change(target, table);
        M::mark(&mut change.set_properties);
        change.set_properties.extend(self.properties.iter().cloned());
        if let Some(refill) = &target.link.refill {
            change.set_properties.extend([refill.with_schema(metadata, &self.schema, now_ms())?.property()]);
        }

        let converted = self.convert_rows(table, &target.branch, services, &mut change.added);
        converted.inspect_err(|_| table.delete_files(&change.added))?;

        Ok(Transition { schema: self.schema, rows: Rows::Keep, change })
    }

    fn change<M>(&self, target: &LogTarget<M>, table: &Table) -> Change {
        // Only a commit of rows may take over the offsets of another cluster.
        let has_own_offsets = target.offsets.origin.as_ref() == Some(&target.link.origin);

        let mut change = if self.is_complete && has_own_offsets {
            target.offsets.clone().into_change(table.metadata(), &target.offsets_key)
        } else {
            Change { snapshot_id: new_snapshot_id(), ..Change::default() }
        };
        change.remove_all = !self.conversions.is_empty();
        change
    }

    /// Writes each data file again. The new ones are in `written` even after a failure.
    fn convert_rows(
        &self,
        table: &Table,
        branch: &str,
        services: &Services,
        written: &mut Vec<DataFile>,
    ) -> Result<(), Failure> {
        if self.conversions.is_empty() {
            return Ok(());
        }

        let mut fields = self.schema.fields.clone();
        for (index, old) in &self.conversions {
            fields[*index] = old.clone();
        }

        let files = table.live_files(branch)?.data;
        let total = files.iter().map(|live| live.file.record_count as usize).sum();
        let mut done = 0_usize;

        for live in files {
            let deleted = table.deleted_positions(&live)?;
            let mut reader = table.read(&live.file, &fields)?;
            let mut writer = table.data_writer(&self.schema, live.file.spec_id, live.file.partition.clone())?;

            while let Some((position, mut row)) = reader.next_row()? {
                if done.is_multiple_of(ROWS_PER_REPORT) {
                    services.report_step("converting", done, total);
                    if services.context.cancelled() {
                        return Err(ConnectorError::cancelled().into());
                    }
                }
                done += 1;

                if !deleted.contains(position) {
                    for (index, old) in &self.conversions {
                        row[*index] = text(&row[*index], &old.kind, services.settings.keys.decimal_scale);
                    }
                    writer.write(&row)?;
                }
            }

            if writer.rows() > 0 {
                written.push(writer.finish()?);
            }
        }
        Ok(())
    }
}

/// Commits what `plan` derives from the table's latest version, until that is nothing.
pub(crate) fn alter<M: LogMode>(
    target: &mut LogTarget<M>,
    services: &Services,
    assignment: &Assignment,
    plan: impl Fn(&mut LogTarget<M>) -> Result<Option<Alteration>, Failure>,
) -> Result<(), Failure> {
    transition::commit_all(target, services, assignment, |target, metadata| {
        let Some(alteration) = plan(target)? else { return Ok(None) };
        alteration.prepare(target, metadata, services).map(Some)
    })
}

/// The text of a stored decimal. A column with the `padded_scale` has added zeros to its numbers.
fn text(value: &Value, kind: &Type, padded_scale: i32) -> Value {
    let (Value::Bytes(unscaled), Type::Decimal { scale, .. }) = (value, kind) else { return Value::Null };

    let mut digits = Vec::new();
    decimal::write_plain(unscaled, *scale as i32, &mut digits);
    let digits = String::from_utf8_lossy(&digits);

    if *scale > 0 && *scale as i32 == padded_scale {
        return Value::string(digits.trim_end_matches('0').trim_end_matches('.'));
    }
    Value::string(&*digits)
}
