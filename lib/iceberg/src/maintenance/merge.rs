//! Copies the live rows of data files into one file, and tracks where each row went.

use crate::{DataFile, Error, Field, LiveFile, Result, Schema, Table, Type, rows::FileRows};
use levada_connector_api::Value;
use roaring::RoaringTreemap;

/// The field ids of the row lineage columns.
const ROW_ID: i32 = 2147483540;
const LAST_UPDATED_SEQUENCE_NUMBER: i32 = 2147483539;

/// A data file that was copied.
struct Input {
    file: LiveFile,
    /// The rows that were left out.
    deleted: RoaringTreemap,
    /// The position of its first live row in the new file.
    start: u64,
}

/// The result of a merge.
pub(super) struct Merged {
    inputs: Vec<Input>,
    /// `None` if no row was live.
    pub output: Option<DataFile>,
}

impl Merged {
    /// Streams the rows of `group`, which are files of one partition. It holds one row group of an input and one of the
    /// output, whatever the size of the files.
    pub(super) fn write(table: &Table, group: &[LiveFile], check_cancelled: &dyn Fn() -> Result<()>) -> Result<Self> {
        let Some(first) = group.first() else { return Ok(Self { inputs: Vec::new(), output: None }) };
        let (mut schema, has_lineage): (Schema, _) = (table.metadata.schema()?.clone(), table.metadata.is_version_3());
        schema.validate()?;
        if has_lineage {
            let columns = [(ROW_ID, "_row_id"), (LAST_UPDATED_SEQUENCE_NUMBER, "_last_updated_sequence_number")];
            schema.fields.extend(columns.map(|(id, name)| Field::new(id, name, false, Type::Long)));
        }
        let mut writer = table.unchecked_writer(&schema, first.file.spec_id, first.file.partition.clone())?;
        let (mut inputs, copies_cells) = (Vec::new(), writer.is_flat() && !has_lineage);
        for file in group {
            check_cancelled()?;
            let (deleted, start) = (table.deleted_positions(file)?, writer.rows());
            let mut rows = FileRows::open(table, file, &deleted, &schema.fields)?;
            while let Some(reader) = rows.advance()? {
                let cells = if copies_cells { reader.peek_cells(&schema.fields)? } else { None };
                let written = if let Some(cells) = cells {
                    writer.write_cells(cells.into_iter())?
                } else {
                    let Some((position, mut row)) = reader.next_row()? else { break };
                    if has_lineage {
                        inherit_lineage(&mut row, file, position);
                    }
                    writer.write(&row).map_err(|error| match error {
                        Error::Row(reason) => Error::corrupt(&file.file.path, reason),
                        other => other,
                    })?
                };
                if written % 4096 == 0 {
                    check_cancelled()?;
                }
            }
            inputs.push(Input { file: file.clone(), deleted, start });
        }
        Ok(Self { inputs, output: (writer.rows() > 0).then(|| writer.finish()).transpose()? })
    }

    /// The positions in the new file of the rows that were deleted while it was written. `current` finds an input by its
    /// path in the latest snapshot. Returns `None` if an input has changed in any other way.
    pub(super) fn late_deletes<'a>(
        &self,
        table: &Table,
        current: impl Fn(&str) -> Option<&'a LiveFile>,
    ) -> Result<Option<RoaringTreemap>> {
        let mut late = RoaringTreemap::new();
        for Input { file: then, deleted, start } in &self.inputs {
            let is_same = |now: &&LiveFile| {
                !now.has_equality_deletes()
                    && (now.file.first_row_id, now.sequence_number) == (then.file.first_row_id, then.sequence_number)
            };
            let Some(now) = current(&then.file.path).filter(is_same) else { return Ok(None) };
            if now.deletes.iter().map(|it| &it.path).eq(then.deletes.iter().map(|it| &it.path)) {
                continue;
            }
            let all = table.deleted_positions(now)?;
            // A rollback has restored rows that the new file lacks.
            if !deleted.is_subset(&all) {
                return Ok(None);
            }
            let (mut earlier, mut left_out) = (deleted.iter().peekable(), 0);
            for position in all - deleted {
                while earlier.next_if(|earlier| *earlier < position).is_some() {
                    left_out += 1;
                }
                late.insert(start + position - left_out);
            }
        }
        Ok(Some(late))
    }
}

/// Fills the lineage columns at the end of a row, which it would otherwise inherit from its new file.
fn inherit_lineage(row: &mut [Value], file: &LiveFile, position: u64) {
    if let (Some(first), [.., id, sequence_number]) = (file.file.first_row_id, row) {
        if id.is_null() {
            *id = Value::Int64(first.saturating_add_unsigned(position));
        }
        if sequence_number.is_null() {
            *sequence_number = Value::Int64(file.sequence_number);
        }
    }
}
