//! Which server this is, and where its timelines ended.

use crate::{
    error::{Error, Result},
    lsn::Lsn,
    net::Replication,
    offset::Position,
    reading::machine::ServerFacts,
};

/// Asks the server who it is and, if the stored `position` is on another timeline, where that one ended.
pub async fn identify(replication: &mut Replication, position: Option<&Position>) -> Result<ServerFacts> {
    let wrong = || Error::Protocol("no answer to IDENTIFY_SYSTEM".to_owned());
    let rows = replication.query("the server can't be identified", "IDENTIFY_SYSTEM").await?;
    let row = rows.first().ok_or_else(wrong)?;
    let field = |index: usize| row.get(index).and_then(|field| field.as_deref());
    let timeline: i64 = field(1).and_then(|text| text.parse().ok()).ok_or_else(wrong)?;
    let mut facts = ServerFacts {
        system: field(0).ok_or_else(wrong)?.to_owned(),
        timeline,
        end: field(2).and_then(|lsn| lsn.parse().ok()).ok_or_else(wrong)?,
        switched: None,
        republished: None,
        unpublished: Vec::new(),
    };
    if let Some(old) = position.and_then(|position| position.timeline).filter(|old| *old != timeline) {
        facts.switched = end_of_timeline(&timeline_history(replication, timeline).await?, old);
    }
    Ok(facts)
}

/// The history file of a timeline; the first one has none.
pub async fn timeline_history(replication: &mut Replication, timeline: i64) -> Result<String> {
    if timeline <= 1 {
        return Ok(String::new());
    }
    let query = format!("TIMELINE_HISTORY {timeline}");
    let mut rows = replication.query("the server's history can't be read", &query).await?;
    Ok(rows.first_mut().and_then(|row| row.get_mut(1)).and_then(Option::take).unwrap_or_default())
}

/// Where a timeline ended, by the server's history file.
pub fn end_of_timeline(history: &str, timeline: i64) -> Option<Lsn> {
    history.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        let own = words.next()?.parse::<i64>().ok()?;
        (own == timeline).then(|| words.next()?.parse().ok())?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_timeline_is_found() {
        let history = "1\t0/5000000\tno recovery target specified\n\n2\t0/7000000\tno recovery target specified\n";
        assert_eq!(end_of_timeline(history, 1), Some(Lsn(0x500_0000)));
        assert_eq!(end_of_timeline(history, 2), Some(Lsn(0x700_0000)));
        assert_eq!(end_of_timeline(history, 3), None);
    }
}
