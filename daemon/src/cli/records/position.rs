//! Positions in partitions, as users specify them.

use crate::cli::{CliError, duration, remote::Kafka};
use jiff::{Timestamp, civil::DateTime, tz::TimeZone};
use levada_client::{
    ReaderOptions,
    admin::{EARLIEST, LATEST},
};
use levada_env::{Env, time::Duration};
use std::{collections::VecDeque, ops::Range, str::FromStr, sync::Arc};

/// A position in each partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cli) enum Position {
    /// The oldest record.
    Earliest,
    /// After the newest record.
    Latest,
    /// An offset.
    Offset(i64),
    /// This many records before the end.
    Last(i64),
    /// The first record at or after this time, in milliseconds since the epoch.
    Time(i64),
    /// This many milliseconds ago.
    Ago(i64),
}

impl FromStr for Position {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let wrong = || {
            format!("{text:?} is not a position: use earliest, latest, an offset, -N for the last N, a time, or -2h")
        };
        match text.to_ascii_lowercase().as_str() {
            "earliest" | "start" | "beginning" => return Ok(Self::Earliest),
            "latest" | "end" => return Ok(Self::Latest),
            _ => {}
        }
        if let Some(millis) = text.strip_prefix('@') {
            return millis.parse().map(Self::Time).map_err(|_| wrong());
        }
        if let Some(back) = text.strip_prefix('-') {
            if back.bytes().all(|byte| byte.is_ascii_digit()) {
                return back.parse().map(Self::Last).map_err(|_| wrong());
            }
            let millis = duration::any_ms(back).ok().and_then(|millis| millis.try_into().ok());
            return millis.map(Self::Ago).ok_or_else(wrong);
        }
        if text.bytes().all(|byte| byte.is_ascii_digit()) {
            return text.parse().map(Self::Offset).map_err(|_| wrong());
        }
        time(text).map(Self::Time).ok_or_else(wrong)
    }
}

/// A date, or a date and time; UTC where no other zone is named.
fn time(text: &str) -> Option<i64> {
    if let Ok(timestamp) = text.parse::<Timestamp>() {
        return Some(timestamp.as_millisecond());
    }
    let civil: DateTime = text.trim_end_matches(['Z', 'z']).parse().ok()?;
    Some(TimeZone::UTC.to_timestamp(civil).ok()?.as_millisecond())
}

/// Resolves `position` to an offset in each partition, clamped to the range of the log.
pub(in crate::cli) async fn positions(
    kafka: &Kafka,
    partitions: &[(Arc<str>, i32)],
    position: Position,
) -> Result<Vec<i64>, CliError> {
    let starts = kafka.admin.list_offsets(partitions, EARLIEST, false).await?;
    if position == Position::Earliest {
        return Ok(starts);
    }
    let ends = kafka.admin.list_offsets(partitions, LATEST, true).await?;
    let times = match position {
        Position::Time(time) => kafka.admin.list_offsets(partitions, time.max(0), true).await?,
        Position::Ago(millis) => {
            let time = Env::real().clock.wall_ms().saturating_sub(millis);
            kafka.admin.list_offsets(partitions, time.max(0), true).await?
        }
        _ => Vec::new(),
    };
    let bounds = starts.into_iter().zip(ends).enumerate();
    Ok(bounds.map(|(place, (start, end))| within(position, start, end, times.get(place).copied())).collect())
}

/// As [`positions`], but `-N` counts committed records and not offsets: markers and aborted records take offsets too.
pub(super) async fn record_positions(
    kafka: &Kafka,
    partitions: &[(Arc<str>, i32)],
    position: Position,
) -> Result<Vec<i64>, CliError> {
    let Position::Last(count) = position else { return positions(kafka, partitions, position).await };
    let starts = kafka.admin.list_offsets(partitions, EARLIEST, false).await?;
    let ends = kafka.admin.list_offsets(partitions, LATEST, true).await?;
    let mut found = Vec::with_capacity(partitions.len());
    for (partition, (start, end)) in partitions.iter().zip(starts.into_iter().zip(ends)) {
        found.push(start_of_last(kafka, partition, start..end.max(start), count).await?);
    }
    Ok(found)
}

/// The offset from which `offsets` holds `count` committed records, or the start of the range if it has fewer. Reads
/// backwards in growing steps.
async fn start_of_last(
    kafka: &Kafka,
    (topic, partition): &(Arc<str>, i32),
    offsets: Range<i64>,
    count: i64,
) -> Result<i64, CliError> {
    let mut reader =
        kafka.cluster.reader("levada-cli", ReaderOptions { read_committed: true, ..ReaderOptions::default() });
    let (mut to, mut missing, mut step) = (offsets.end, count, count);
    while missing > 0 {
        if to - offsets.start <= missing {
            return Ok(offsets.start);
        }
        let from = to.saturating_sub(step).max(offsets.start);
        let mut last = VecDeque::new();
        reader.assign(&[(Arc::clone(topic), *partition, Some(from))]).await?;
        while reader.positions().iter().any(|(_, _, at)| at.is_none_or(|at| at < to)) {
            let next = reader.next(Duration::from_secs(1), |_, _, _, record| {
                if record.offset < to {
                    last.push_back(record.offset);
                }
                if last.len() as i64 > missing {
                    last.pop_front();
                }
            });
            next.await?;
        }
        missing -= last.len() as i64;
        (to, step) = (last.front().copied().unwrap_or(from), step.saturating_mul(4));
    }
    Ok(to)
}

/// `found` is the broker's offset for the requested time, or -1 if all records are older.
fn within(position: Position, start: i64, end: i64, found: Option<i64>) -> i64 {
    let end = end.max(start);
    let offset = match position {
        Position::Earliest => start,
        Position::Latest => end,
        Position::Offset(offset) => offset,
        Position::Last(count) => end.saturating_sub(count),
        Position::Time(_) | Position::Ago(_) => found.filter(|found| *found >= 0).unwrap_or(end),
    };
    offset.clamp(start, end)
}

/// All partitions of `TOPIC`, or the one of `TOPIC/PARTITION`.
pub(in crate::cli) async fn partitions(kafka: &Kafka, text: &str) -> Result<Vec<(Arc<str>, i32)>, CliError> {
    // No topic has a slash in its name.
    let (name, only) = match text.split_once('/') {
        None => (text, None),
        Some((name, partition)) => match partition.parse::<i32>() {
            Ok(partition) if partition >= 0 => (name, Some(partition)),
            _ => return Err(CliError::config(format!("{text}: write TOPIC or TOPIC/PARTITION"))),
        },
    };
    let topic = kafka.admin.topic(name).await?;
    let topic = topic.ok_or_else(|| CliError::runtime(format!("topic {name} does not exist")))?;
    match only {
        None => Ok((0..topic.partitions).map(|partition| (topic.name.clone(), partition)).collect()),
        Some(partition) if partition < topic.partitions => Ok(vec![(topic.name, partition)]),
        Some(partition) => {
            let last = topic.partitions - 1;
            Err(CliError::runtime(format!("topic {name} has no partition {partition}, only 0 to {last}")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_every_position_syntax() {
        let cases = [
            ("earliest", Position::Earliest),
            ("END", Position::Latest),
            ("17", Position::Offset(17)),
            ("-5", Position::Last(5)),
            ("-2h", Position::Ago(7_200_000)),
            ("-1h30m", Position::Ago(5_400_000)),
            ("@1797915672393", Position::Time(1_797_915_672_393)),
            ("2026-12-22T05:00:00Z", Position::Time(1_797_915_600_000)),
            ("2026-12-22T06:00+01:00", Position::Time(1_797_915_600_000)),
            ("2026-12-22T05:00", Position::Time(1_797_915_600_000)),
            ("2026-12-22", Position::Time(1_797_897_600_000)),
        ];
        for (text, wanted) in cases {
            assert_eq!(text.parse(), Ok(wanted), "{text}");
        }
        for wrong in ["", "yesterday", "-x", "-5y", "@x", "99999999999999999999"] {
            assert!(wrong.parse::<Position>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn positions_are_clamped_to_the_log() {
        assert_eq!(within(Position::Offset(3), 10, 20, None), 10);
        assert_eq!(within(Position::Offset(99), 10, 20, None), 20);
        assert_eq!(within(Position::Last(4), 10, 20, None), 16);
        assert_eq!(within(Position::Last(40), 10, 20, None), 10);
        assert_eq!(within(Position::Time(5), 10, 20, Some(-1)), 20);
        assert_eq!(within(Position::Time(5), 10, 20, Some(12)), 12);
    }
}
