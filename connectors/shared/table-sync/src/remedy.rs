//! The remedies that resynchronize a table.

use levada_connector_api::{Fix, Remedy, ResyncTables};

/// `levada resync` for the table with this qualified name in the source. A sink does not know the source connector.
pub fn resync_remedy(instruction: &str, source: Option<&str>, table: &str, max_deletes: Option<u64>) -> Remedy {
    let tables = ResyncTables::One(table.to_owned());
    Remedy::fix(instruction, Fix::Resync { source: source.map(str::to_owned), tables, max_deletes })
}

/// Completes a resynchronization that lacks its source connector. Any other remedy stays as it is.
pub fn name_source(remedy: &mut Remedy, source: impl FnOnce() -> Option<String>) {
    if let Some(Fix::Resync { source: None, tables, max_deletes }) = &remedy.fix {
        let fix = Fix::Resync { source: source(), tables: tables.clone(), max_deletes: *max_deletes };
        *remedy = Remedy::fix(&remedy.instruction, fix);
    }
}

/// A resynchronization without a limit on deletes, and with a warning of what that means for `sink` (invariant 15).
pub fn emptying_remedy(instruction: &str, source: &str, tables: &ResyncTables, sink: &str) -> Remedy {
    let fix = Fix::Resync { source: Some(source.to_owned()), tables: tables.clone(), max_deletes: Some(u64::MAX) };
    Remedy::fix(
        format!("{instruction} this command, which empties the copy in sink {sink} until the rows arrive:"),
        fix,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_source_is_named() {
        let named = |source, table| {
            let mut remedy = resync_remedy("Run", source, table, Some(5));
            name_source(&mut remedy, || Some("-shop".to_owned()));
            remedy.action.to_string()
        };

        assert_eq!(named(None, "t"), "levada resync --max-deletes 5 -- -shop t");
        assert_eq!(named(Some("s"), "SOURCE"), "levada resync s SOURCE --max-deletes 5");
    }

    #[test]
    fn a_remedy_that_empties_a_copy_has_no_limit() {
        let remedy = emptying_remedy("Run", "s", &ResyncTables::All, "copy");
        assert_eq!(remedy.action.to_string(), format!("levada resync s --all --max-deletes {}", u64::MAX));
    }
}
