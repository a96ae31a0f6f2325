//! Compiles the template of packed records into a [`RowProgram`] that writes JSON.

use super::{
    plan::ValuePlan,
    schema,
    write::{Style, text},
};
use levada_connector_api::{Schema, SchemaType, packed::Part};
use levada_formats::row_program::RowProgram;
use std::sync::Arc;

/// The program for `part`, in an envelope with its schema if `has_envelope`. `None` if a constant does not fit its schema.
pub(super) fn program(
    schema: &Arc<Schema>,
    part: &Part,
    style: Style,
    has_envelope: bool,
) -> Option<RowProgram<ValuePlan>> {
    let mut head = Vec::new();
    if has_envelope {
        head.extend_from_slice(b"{\"schema\":");
        schema::write(schema, None, style, &mut head).ok()?;
        head.extend_from_slice(b",\"payload\":");
    }
    let mut program = RowProgram::new(head);
    compile(schema, part, style, &mut program)?;
    program.constant().extend(has_envelope.then_some(b'}'));
    Some(program)
}

fn compile(schema: &Arc<Schema>, part: &Part, style: Style, program: &mut RowProgram<ValuePlan>) -> Option<()> {
    match part {
        Part::Constant(value) => style.value(value, Some(schema), program.constant()).ok()?,
        Part::Cell(index) => program.cell(*index, ValuePlan::of(schema, style)),
        Part::Struct(own, parts) if schema.kind == SchemaType::Struct => {
            program.constant().push(b'{');
            for (index, (field, part)) in own.fields.iter().zip(parts).enumerate() {
                let out = program.constant();
                out.extend((index > 0).then_some(b','));
                text(&field.name, out);
                out.push(b':');
                compile(&field.schema, part, style, program)?;
            }
            program.constant().push(b'}');
        }
        Part::Struct(..) => return None,
    }
    Some(())
}
