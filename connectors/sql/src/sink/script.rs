//! The statements of one transaction, in the order of their records. Adjacent records of one shape share a statement.
//!
//! Keeping the order needs no index of keys, and satisfies every constraint that the source's changes satisfied.

use super::{
    schema::{Plan, has_loose_key, may_collide},
    statement::Values,
    target::Target,
};
use crate::{
    catalog::Table,
    error::{Error, Result},
};
use levada_connector_api::SinkRecord;
use levada_connector_jdbc::{
    Backend,
    sink::{
        InsertMode,
        event::{Change, removed_row},
    },
};
use std::{mem, sync::Arc};

/// Rows of one `DELETE`. SQLite limits the depth of an expression.
const MAX_DELETES: usize = 200;
/// The space reserved for the protocol's header.
const PACKET_MARGIN: usize = 64;

/// One exchange with the database.
pub(super) enum Step {
    /// Statements for one table.
    Run(Arc<Table>, Vec<u8>),
    /// An update and, if that matches no row, an insert.
    UpdateOrInsert(Arc<Table>, Vec<u8>, Vec<u8>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Verb {
    Insert,
    Upsert,
    Update,
    Delete,
    /// Deletes one equal row from a table without a key.
    DeleteEqual,
}

/// The statement that takes further rows.
struct Open {
    plan: Arc<Plan>,
    verb: Verb,
    columns: Vec<usize>,
    rows: usize,
    tail: String,
}

pub(super) struct Script {
    backend: Backend,
    max_packet_bytes: usize,
    /// The size at which a new request begins.
    request_bytes: usize,
    steps: Vec<Step>,
    step_bytes: usize,
    /// The request that is being written, and its table.
    request: Vec<u8>,
    table: Option<Arc<Table>>,
    open: Option<Open>,
    piece: Vec<u8>,
}

impl Script {
    pub(super) fn new(backend: Backend, max_packet_bytes: usize) -> Self {
        let max_packet_bytes = max_packet_bytes.saturating_sub(PACKET_MARGIN);
        // Keep SQLite's requests small, because it copies the rest of the request for each statement.
        let request_bytes = max_packet_bytes.min(if backend == Backend::Sqlite { 32 << 10 } else { 512 << 10 });
        let (steps, request, piece) = Default::default();
        Self { backend, max_packet_bytes, request_bytes, steps, step_bytes: 0, request, table: None, open: None, piece }
    }

    pub(super) fn bytes(&self) -> usize {
        self.step_bytes + self.request.len()
    }

    /// Adds the statements of a record. `values` is a buffer.
    pub(super) fn add(
        &mut self,
        target: &Target,
        plan: &Arc<Plan>,
        record: &SinkRecord,
        change: &Change<'_>,
        values: &mut Values,
        isolated: bool,
    ) -> Result<()> {
        if plan.is_keyless
            && let Some(before) = removed_row(record).map_err(Error::Record)?
        {
            values.encode(target, plan, record, &Change::Row(before))?;
            self.push(plan, values, Verb::DeleteEqual, false)?;
        }
        if plan.is_keyless && matches!(change, Change::Delete) {
            return Ok(());
        }
        values.encode(target, plan, record, change)?;
        match change {
            Change::Delete => self.delete(plan, values),
            _ => self.write(plan, values, plan.mode, isolated),
        }
    }

    pub(super) fn delete(&mut self, plan: &Arc<Plan>, values: &Values) -> Result<()> {
        self.push(plan, values, Verb::Delete, false)
    }

    /// With `isolated`, an upsert that might hit another row runs as an update and an insert, whose errors name the cause.
    pub(super) fn write(&mut self, plan: &Arc<Plan>, values: &Values, mode: InsertMode, isolated: bool) -> Result<()> {
        let verb = match mode {
            InsertMode::Insert => Verb::Insert,
            InsertMode::Upsert => Verb::Upsert,
            InsertMode::Update => Verb::Update,
        };
        self.push(plan, values, verb, isolated)
    }

    /// Deletes all rows. `TRUNCATE` would commit the transaction.
    pub(super) fn truncate(&mut self, table: Arc<Table>) {
        self.flush();
        let sql = format!("DELETE FROM {}", table.sql);
        self.steps.push(Step::Run(table, sql.into_bytes()));
    }

    pub(super) fn finish(mut self) -> Vec<Step> {
        self.flush();
        self.steps
    }

    fn push(&mut self, plan: &Arc<Plan>, values: &Values, verb: Verb, isolated: bool) -> Result<()> {
        self.piece.clear();
        match verb {
            Verb::Insert | Verb::Upsert => values.tuple(&mut self.piece),
            Verb::Update => values.update(self.backend, plan, &mut self.piece),
            Verb::DeleteEqual => values.delete_equal(self.backend, plan, &mut self.piece),
            Verb::Delete => values.condition(self.backend, plan, &mut self.piece),
        }
        if let Some(open) = &mut self.open
            && Arc::ptr_eq(&open.plan, plan)
            && open.verb == verb
            && open.columns == values.columns
            && (verb != Verb::Delete || open.rows < MAX_DELETES)
            && self.request.len() + self.piece.len() + open.tail.len() + 4 <= self.request_bytes
        {
            self.request.extend_from_slice(match verb {
                Verb::Insert | Verb::Upsert => b",",
                Verb::Update | Verb::DeleteEqual => b";",
                Verb::Delete => b" OR ",
            });
            self.request.extend_from_slice(&self.piece);
            open.rows += 1;
            return Ok(());
        }
        // SQLite's upsert would overwrite a row whose key is equal only under the collation.
        let is_loose = self.backend == Backend::Sqlite && has_loose_key(plan);
        // The database checks required columns before it checks whether the row exists.
        if verb == Verb::Upsert && (is_loose || isolated && may_collide(plan) || values.is_partial(plan)) {
            let (mut update, insert) =
                (Vec::new(), [values.insert_head(self.backend, plan).as_bytes(), &self.piece].concat());
            values.update(self.backend, plan, &mut update);
            self.check_size(&plan.table, update.len().max(insert.len()))?;
            self.flush();
            self.step_bytes += update.len() + insert.len();
            self.steps.push(Step::UpdateOrInsert(Arc::clone(&plan.table), update, insert));
            return Ok(());
        }
        let (head, tail) = match verb {
            Verb::Insert => (values.insert_head(self.backend, plan), String::new()),
            Verb::Upsert => (values.insert_head(self.backend, plan), values.upsert_tail(self.backend, plan)),
            Verb::Update | Verb::DeleteEqual => (String::new(), String::new()),
            Verb::Delete => (format!("DELETE FROM {} WHERE ", plan.table.sql), String::new()),
        };
        let bytes = head.len() + self.piece.len() + tail.len();
        self.check_size(&plan.table, bytes)?;
        self.close();
        if self.request.len() + bytes >= self.request_bytes
            || self.table.as_ref().is_some_and(|table| !Arc::ptr_eq(table, &plan.table))
        {
            self.flush();
        }
        if self.table.replace(Arc::clone(&plan.table)).is_some() {
            self.request.push(b';');
        }
        self.request.extend_from_slice(head.as_bytes());
        self.request.extend_from_slice(&self.piece);
        self.open = Some(Open { plan: Arc::clone(plan), verb, columns: values.columns.clone(), rows: 1, tail });
        Ok(())
    }

    fn check_size(&self, table: &Table, bytes: usize) -> Result<()> {
        if bytes <= self.max_packet_bytes {
            return Ok(());
        }
        let fix = if self.backend == Backend::Sqlite {
            ""
        } else {
            "; raise the server's max_allowed_packet and restart the task"
        };
        Err(Error::Record(format!(
            "a row of table {} takes {bytes} bytes as SQL, and the database accepts {}{fix}",
            table.name, self.max_packet_bytes
        )))
    }

    fn close(&mut self) {
        if let Some(open) = self.open.take() {
            self.request.extend_from_slice(open.tail.as_bytes());
        }
    }

    fn flush(&mut self) {
        self.close();
        if let Some(table) = self.table.take() {
            self.step_bytes += self.request.len();
            self.steps.push(Step::Run(table, mem::take(&mut self.request)));
        }
    }
}
