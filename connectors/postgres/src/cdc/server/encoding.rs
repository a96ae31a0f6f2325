//! Has the server stream text in the database's own encoding, and asks it what each character is in Unicode.
//!
//! Most encodings accept bytes that have no equivalent. The server's own conversion ends the stream at such a row, in any table
//! and on every attempt.

use super::database::Database;
use crate::{error::Result, net::Replication, pgoutput::Transcoder};
use std::collections::BTreeSet;

const ACTION: &str = "the database's encoding can't be converted";
/// The encodings whose streams cannot fail.
const SAFE: [&str; 3] = ["UTF8", "LATIN1", "SQL_ASCII"];
/// The SQLSTATEs of a character without an equivalent, and of an invalid byte sequence.
const UNTRANSLATABLE: [&str; 2] = ["22P05", "22021"];

/// Turns the server's conversion off if it can fail. The command that starts the stream is not converted then either.
pub(crate) async fn choose_encoding(database: &mut Database<'_>, replication: &mut Replication) -> Result<()> {
    let rows = replication.query(ACTION, "SELECT getdatabaseencoding()").await?;
    let encoding = rows.first().and_then(|row| row.first()?.as_deref()).filter(|name| !SAFE.contains(name));
    if let Some(encoding) = encoding.filter(|_| database.publication.name().is_ascii()) {
        replication.query(ACTION, "SET client_encoding = 'SQL_ASCII'").await?;
        database.transcoder = Some(Transcoder::new(encoding));
    }
    Ok(())
}

/// Gives the transcoder these characters.
pub(crate) async fn look_up_characters(database: &mut Database<'_>, characters: BTreeSet<u32>) -> Result<()> {
    database.reconnect_if_closed().await?;
    let Database { sql, transcoder: Some(transcoder), .. } = database else { return Ok(()) };
    for character in characters {
        let query = format!("SELECT convert_from(decode('{character:x}', 'hex'), getdatabaseencoding())");
        let row = match sql.row(ACTION, &query).await {
            Err(error) if error.code().is_some_and(|code| UNTRANSLATABLE.contains(&code)) => None,
            row => row?,
        };
        transcoder.add(character, row.as_ref().and_then(|row| row.get(0)));
    }
    Ok(())
}
