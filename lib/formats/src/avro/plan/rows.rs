//! Compiles a plan and the template of packed records into a [`RowProgram`].

use super::{AvroPlan, Slot, Step, What};
use crate::{
    avro::encode::{bytes, long},
    row_program::{RowEncoder, RowProgram, WriteCell},
};
use levada_connector_api::{
    Value,
    packed::{Cell, Part},
};

impl AvroPlan {
    /// An encoder that writes `prefix`, and then what [`Self::write`] would for the unpacked `part`. `None` if a constant
    /// does not fit the plan, or a struct is not written as a record.
    pub fn row_encoder(&self, prefix: &[u8], part: &Part) -> Option<Box<dyn RowEncoder>> {
        let mut program = RowProgram::new(prefix.to_vec());
        compile(&self.0, part, &mut program)?;
        Some(Box::new(program))
    }
}

fn compile(step: &Step, part: &Part, program: &mut RowProgram<Step>) -> Option<()> {
    match (&step.what, part) {
        (_, Part::Constant(value)) => step.write(value, program.constant()).ok()?,
        (_, Part::Cell(index)) => program.cell(*index, step.clone()),
        (What::Optional(_, branch, other), Part::Struct(..)) => {
            long(*branch, program.constant());
            compile(other, part, program)?;
        }
        (What::Record(slots), Part::Struct(_, parts)) => {
            for slot in slots {
                match slot {
                    Slot::Constant(bytes) => program.constant().extend_from_slice(bytes),
                    Slot::Field(index, _, step) => compile(step, parts.get(*index)?, program)?,
                }
            }
        }
        (_, Part::Struct(..)) => return None,
    }
    Some(())
}

impl WriteCell for Step {
    #[inline]
    fn write(&self, cell: Cell<'_>, out: &mut Vec<u8>) -> bool {
        let step = match &self.what {
            What::Optional(_, branch, other) if !cell.is_null() => {
                long(*branch, out);
                other
            }
            _ => self,
        };
        match (&step.what, cell) {
            (What::Text, Cell::Text(text)) => bytes(text.as_bytes(), out),
            (What::Bytes, Cell::Bytes(raw)) => bytes(raw, out),
            (What::Whole, Cell::Value(Value::Int64(number))) => long(*number, out),
            (What::Whole, Cell::Value(Value::Int32(number))) => long(i64::from(*number), out),
            (What::Boolean, Cell::Value(Value::Boolean(flag))) => out.push(u8::from(*flag)),
            (What::Optional(null @ 0.., ..), Cell::Value(Value::Null)) if step.default.is_none() => long(*null, out),
            (_, Cell::Value(value)) => return Self::write(step, value, out).is_ok(),
            _ => return Self::write(step, &cell.to_value(), out).is_ok(),
        }
        true
    }
}
