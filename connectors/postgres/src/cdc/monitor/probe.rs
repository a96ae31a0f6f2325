//! Asks where the WAL ends, so that a stored position becomes a time (invariant 11). This writes nothing.

use crate::{
    cdc::{machine::Member, settings::Settings, shared::Shared},
    error::Result,
    lsn::Lsn,
    net::Sql,
};
use levada_table_sync::{Unread, UnreadTables};
use tokio::time::Instant;

/// A standby knows its primary's position only while it streams, and must replay what it has received. The second column says
/// whether it has not, and the third has the server's time.
const QUERY: &str = "SELECT CASE WHEN NOT pg_is_in_recovery() THEN pg_current_wal_insert_lsn() \
     WHEN EXISTS (SELECT FROM pg_stat_wal_receiver) THEN greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) END, \
     pg_is_in_recovery() AND pg_last_wal_receive_lsn() > pg_last_wal_replay_lsn(), \
     (extract(epoch FROM clock_timestamp()) * 1000)::bigint";

/// The size of a WAL page and of its header, and the same for the smallest segment.
const HEADERS: [(u64, u64); 2] = [(8 << 10, 24), (1 << 20, 40)];

/// The probes of one reader.
///
/// A mirror's stream scans the catalog itself. For a change log the monitor does, so a probe counts only once the worker
/// knows what a later check of the catalog has found.
#[derive(Default)]
pub(super) struct Prober {
    /// The time and the result of a change log's last probe.
    unchecked: Option<(Instant, u64)>,
    /// The last one before a check of the catalog.
    checked: Option<(Instant, u64)>,
}

impl Prober {
    /// Takes one probe.
    pub(super) async fn probe(&mut self, sql: &Sql, settings: &Settings, shared: &Shared) -> Result<()> {
        let at = Instant::now();
        let row = sql.row("the end of the log can't be read", QUERY).await?;
        let field = |index| row.as_ref().and_then(|row| row.get(index));
        let end = field(0).and_then(|end| end.parse::<Lsn>().ok());

        if !settings.config.preset.is_mirror() {
            if let Some(server_ms) = field(2).and_then(|time| time.parse().ok()) {
                shared.progress.server_time(at, server_ms);
            }
            self.report_change_log(settings, shared);
            self.unchecked = end.map(|end| (at, end_of_last_record(end.0)));
        } else if let Some(end) = end {
            shared.progress.probed(at, end.0);
        }

        if end.is_none() || field(1) == Some("t") {
            shared.progress.upstream_waits();
        }
        Ok(())
    }

    /// Notes that the publication's members are listed, and that a scan is requested if the catalog has changed.
    pub(super) fn catalog_checked(&mut self) {
        self.checked = self.unchecked;
    }

    fn report_change_log(&mut self, settings: &Settings, shared: &Shared) {
        let Some((lsn, loaded, refills)) = shared.stored_loads().clone() else { return };

        let is_read = |member: &&Member| {
            loaded.members.contains(&member.token)
                && !loaded.loads.contains_key(&member.oid)
                && !loaded.requested.contains(&member.name)
        };
        let members = Member::routed(shared.members(), &settings.filters.topics.routes());
        let read = members.iter().filter(is_read).map(|member| member.name.as_str()).collect();
        let is_settled = !settings.table_changes.owes_announcement(&read) && settings.table_changes.is_settled();

        let unread = settings.table_changes.captured_except(&read).into_iter().map(|table| {
            let unread = Unread::of(refills.is_in_step(&table));
            (table, unread)
        });
        shared.progress.set_unread(UnreadTables::Named(unread.collect()));
        shared.progress.stored(lsn);

        if is_settled && let Some((at, end)) = self.checked.take() {
            shared.progress.probed(at, end);
        }
    }
}

/// In an empty page, as after a switch of segments, the next record is inserted after a header that no stream reaches.
fn end_of_last_record(insert_position: u64) -> u64 {
    let header = HEADERS.iter().find(|(size, header)| insert_position % size == *header);
    header.map_or(insert_position, |(_, header)| insert_position - header)
}
