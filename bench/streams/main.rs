//! The application that `make bench` compares with Kafka Streams: it counts the words of lines, and joins each line
//! with its user's row. `bench/peers/streams/StreamsBench.java` does the same.
//!
//! With `WINDOWS=1` in the environment the words are counted per second, so that watermarks are needed.
//!
//! `streams-bench LINES SERVERS KEY=VALUE...` prints the seconds from the first line to the last result, and then waits for the end of its
//! input, so that CPU time and memory can be read.

use levada_env::{Instant, thread::block_for};
use levada_streams::{KafkaStreams, State, StreamsBuilder, StreamsConfig, TimeWindows, Topology, TopologyError};
use std::{
    error::Error,
    io::{Read, Write},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

/// The progress of the application.
#[derive(Default)]
struct Progress {
    first: OnceLock<Instant>,
    joined: AtomicU64,
    words: AtomicU64,
}

fn topology(progress: &Arc<Progress>) -> Result<Topology, TopologyError> {
    let builder = StreamsBuilder::new();
    let users = builder.table::<String, String>("st-users", "users");
    let lines = builder.stream::<String, String>("st-lines");
    let (seen, joined, counted) = (progress.clone(), progress.clone(), progress.clone());
    lines
        .peek(move |_, _| {
            seen.first.get_or_init(Instant::now);
        })
        .left_join_table(&users, |line, user| format!("{line}|{}", user.map_or("?", |user| user)))
        .peek(move |_, _| {
            joined.joined.fetch_add(1, Relaxed);
        })
        .to("st-joined");
    let words = lines.flat_map_values(|line| line.split(' ').map(str::to_owned).collect::<Vec<_>>());
    let words = words.named("words").group_by(|_, word| word.clone());
    let add = move |_: &String, _: &String, count: i64| {
        counted.words.fetch_add(1, Relaxed);
        count + 1
    };
    if std::env::var_os("WINDOWS").is_some() {
        // No record is late, with or without watermarks, so both do the same work.
        let second = TimeWindows::of_size_and_grace(Duration::from_secs(1), Duration::from_secs(3600));
        words.windowed_by(second).aggregate(|| 0, add, "counts").to_stream().to("st-counts");
    } else {
        words.aggregate(|| 0, add, "counts").to_stream().to("st-counts");
    }
    builder.build()
}

fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let mut arguments = std::env::args().skip(1);
    let lines: u64 = arguments.next().ok_or("streams-bench LINES SERVERS KEY=VALUE...")?.parse()?;
    let progress = Arc::new(Progress::default());
    let streams = KafkaStreams::start(topology(&progress)?, StreamsConfig::from_args("st-bench", arguments))?;
    while progress.joined.load(Relaxed) < lines || progress.words.load(Relaxed) < 4 * lines {
        if streams.state() == State::Error {
            return Ok(streams.close()?);
        }
        block_for(Duration::from_millis(5));
    }
    let seconds = progress.first.get().map_or(0.0, |first| first.elapsed().as_secs_f64());
    writeln!(std::io::stdout(), "{seconds:.3}")?;
    std::io::stdin().read_to_end(&mut Vec::new())?;
    Ok(streams.close()?)
}
