//! Counts words: reads lines from the topic `lines`, and writes the count of each word to `word-counts`.
//!
//! ```text
//! cargo run -p levada-streams --example word_count -- 127.0.0.1:9092
//! echo 'so far so good' | kcat -b 127.0.0.1:9092 -P -t lines
//! kcat -b 127.0.0.1:9092 -C -t word-counts -f '%k %s\n' -s value=q
//! ```

use levada_streams::{KafkaStreams, StreamsBuilder, StreamsConfig, Topology, TopologyError};
use std::error::Error;

/// The words of a line, in lowercase.
fn words(line: &str) -> Vec<String> {
    let words = line.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty());
    words.map(str::to_lowercase).collect()
}

/// Builds the topology. The keys of the lines are ignored.
pub(crate) fn topology() -> Result<Topology, TopologyError> {
    let builder = StreamsBuilder::new();
    let lines = builder.stream::<Option<Vec<u8>>, String>("lines");
    let by_word = lines.flat_map_values(|line| words(line)).named("words").group_by(|_, word| word.clone());
    by_word.count("word-counts-store").to_stream().to("word-counts");
    builder.build()
}

fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let config = StreamsConfig::from_args("word-count", std::env::args().skip(1));
    Ok(KafkaStreams::start(topology()?, config)?.run_until_signal()?)
}
