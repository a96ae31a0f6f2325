//! Decides how far to download ahead of each consumer of a partition: by what it has lately read in sequence. So a single
//! fetch and a slow replay download only the chunks that they read.

use std::collections::VecDeque;
use std::ops::Range;

use levada_env::Instant;
use parking_lot::Mutex;

use crate::cache::Consumer;

/// The consumers that are remembered (invariant 9).
const CONSUMERS: usize = 16;
/// The bytes ahead for each byte that was just read. That weight halves every second.
const FACTOR: f64 = 8.0;

#[derive(Debug)]
struct Replay {
    consumer: Consumer,
    /// The offsets and the size of the last read. It counts once the consumer asks for what follows.
    offsets: Range<i64>,
    bytes: usize,
    at: Instant,
    window: f64,
}

/// The replays of one partition, the most recent first.
#[derive(Debug, Default)]
pub(crate) struct ReadAhead(Mutex<VecDeque<Replay>>);

impl ReadAhead {
    /// Notes a read, which is empty if it must wait. Returns how many bytes to download ahead of it.
    pub(crate) fn window(&self, consumer: Consumer, offsets: Range<i64>, bytes: usize, now: Instant) -> u64 {
        let mut replays = self.0.lock();
        let last =
            replays.iter().position(|replay| replay.consumer == consumer).and_then(|index| replays.remove(index));
        let window =
            last.filter(|last| (last.offsets.start..=last.offsets.end).contains(&offsets.start)).map_or(0.0, |last| {
                let consumed = if offsets.start > last.offsets.start { last.bytes } else { 0 };
                (last.window + FACTOR * consumed as f64) / now.saturating_duration_since(last.at).as_secs_f64().exp2()
            });
        replays.truncate(CONSUMERS - 1);
        replays.push_front(Replay { consumer, offsets, bytes, at: now, window });
        window as u64
    }
}

#[cfg(test)]
mod tests {
    use levada_env::time::Duration;

    use super::*;

    #[test]
    fn the_window_grows_with_sequential_reads_and_ends_with_a_pause_or_a_seek() {
        let (ahead, start) = (ReadAhead::default(), Instant::now());
        let read = |(offset, second)| {
            ahead.window(Consumer::SHARED, offset..offset + 1, 100, start + Duration::from_secs(second))
        };
        assert_eq!([(0, 0), (0, 0), (1, 0), (2, 0), (3, 3), (9, 3)].map(read), [0, 0, 800, 1600, 300, 0]);
    }
}
