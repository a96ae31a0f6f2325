//! Searches the binlog for the rows of a prepared XA transaction.

use super::{facts::Server, log::log_files};
use crate::{
    binlog::{Decoder, Xid},
    error::{During, Error, Result},
    machine::PreparedSearch,
    net::{DumpStart, Session},
    position::LogPosition,
};

/// Finds the start of the last transaction before `before` that prepared `xid`. It reads the files backwards.
pub(crate) async fn find_prepared(
    server: &Server,
    session: &mut Session,
    xid: &Xid,
    before: &LogPosition,
    max_event_bytes: usize,
) -> Result<Option<LogPosition>> {
    for end in log_files(session).await?.iter().rev().filter(|end| LogPosition::start_of(end.file.clone()) < *before) {
        let until = end.min(before);
        let mut search = PreparedSearch::new(xid, until);
        let mut stream = server.dump(DumpStart::Position { file: end.file.to_string(), position: 4 }).await?;
        let mut decoder = Decoder::new(server.flavor, stream.has_checksums(), max_event_bytes);
        let damaged = |source| Error::Binlog { position: end.file.to_string(), source: Box::new(source) };
        'file: while let Some(raw) = stream.next().await.during("searching the binlog for an XA transaction")? {
            decoder.push(raw);
            while let Some(event) = decoder.next().map_err(damaged)? {
                if !search.push(&event, &LogPosition { file: decoder.file().clone(), offset: decoder.position() }) {
                    break 'file;
                }
            }
        }
        if search.found.is_some() {
            return Ok(search.found);
        }
    }
    Ok(None)
}
