//! The order of the work in one step.

use super::{
    expire::next_expiry_ms,
    step::{Maintained, Maintenance, Step},
};
use crate::{
    Error, Result, Table,
    catalog::{Catalog, TableIdent},
};
use std::{mem, time::Instant};

impl Table {
    /// Commits at most one rewrite and one expiry, if they are due, removes orphan files if asked to, and moves to the resulting version.
    ///
    /// Losing a race against another commit is no error. After an error, reload the table.
    pub fn maintain(
        &mut self,
        catalog: &dyn Catalog,
        ident: &TableIdent,
        options: &Maintenance<'_>,
    ) -> Result<Maintained> {
        let mut step = Step {
            table: self,
            options,
            began: Instant::now(),
            done: Maintained::default(),
            failed_deletion: None,
            must_finish: false,
            catalog,
            ident,
        };
        let undeleted = options.undeleted.map(|undeleted| mem::take(&mut *undeleted.lock()));
        step.done.deleted_files = step.delete(undeleted.unwrap_or_default());

        let rewritten = if options.rewrite { step.rewrite() } else { Ok(()) };
        // A file that cannot be rewritten must not let the metadata grow without bound.
        let can_continue = !matches!(rewritten, Err(Error::Cancelled | Error::Catalog(_) | Error::Storage(_)));
        if options.expire && can_continue {
            step.expire()?;
        }
        if step.done.expired_snapshots > 0 {
            step.remove_unused_schemas()?;
        }
        if options.remove_orphans && can_continue {
            step.remove_orphans()?;
        }

        rewritten?;
        step.failed_deletion.map_or(Ok(step.done), |error| Err(error.into()))
    }

    /// When another step has work if nothing is committed meanwhile.
    pub fn next_step_ms(&self, options: &Maintenance<'_>) -> Result<Option<i64>> {
        let rewrite_ms = if options.rewrite { self.next_rewrite_ms(options)? } else { None };
        let expiry_ms = if options.expire { next_expiry_ms(&self.metadata, options)? } else { None };
        Ok(rewrite_ms.into_iter().chain(expiry_ms).min())
    }
}
