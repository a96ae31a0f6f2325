//! `levada consume`: reads a range of records without joining a consumer group.

use super::{
    decode::{Decoding, Field},
    filter::Filter,
    format::{self, Shown, Template},
    position::{Position, partitions, record_positions},
};
use crate::cli::{
    CliError, complete,
    output::{Format, say, write, yaml},
    remote::{Access, Kafka, block_on_with_worker},
};
use clap::Args;
use clap_complete::ArgValueCandidates;
use levada_client::{ClientError, PartitionReader, ReaderOptions, admin::LATEST};
use levada_env::time::Duration;
use levada_kafka_wire::records::Record;
use levada_table_format::records::ANNOUNCEMENT_HEADER;
use std::{collections::HashMap, sync::Arc};

/// How long one fetch waits for records that are not there yet.
const WAIT: Duration = Duration::from_secs(1);

/// A topic and a partition.
type Place = (Arc<str>, i32);

/// `levada consume`.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  levada consume orders
  levada consume orders --from -10 --follow
  levada consume orders/3 --from 4711 -n 1 -o json
  levada consume orders --from -2h --until -1h --key customer-17
  levada consume orders --values-as avro
  levada consume shop.public.orders --values-as readable --filter 'value.after.total > 19.95'
  levada consume orders --filter 'value.amount > 100 && value.country == \"PT\"'
  levada consume orders --format '%k\\t%v\\n' >orders.tsv

A position is earliest, latest, an offset, -N for the last N records of each partition, a time (2026-12-22T06:00Z, @MILLISECONDS), or an
age (-2h, -30m). No offsets are committed.")]
pub(crate) struct ConsumeArgs {
    /// Topics or single partitions
    #[arg(required = true, value_name = "TOPIC[/PARTITION]", add = ArgValueCandidates::new(complete::topics))]
    pub topics: Vec<String>,

    /// Start position [default: earliest, or latest with --follow]
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    pub from: Option<Position>,

    /// End position, exclusive [default: the end when the command starts]
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, conflicts_with = "follow")]
    pub until: Option<Position>,

    /// Wait for new records until Ctrl-C
    #[arg(long, short)]
    pub follow: bool,

    /// Exit after this many records
    #[arg(long, short = 'n', value_name = "COUNT")]
    pub count: Option<usize>,

    /// Show only records with this key
    #[arg(long, short, value_name = "KEY")]
    pub key: Option<String>,

    /// Show only records whose value contains this string
    #[arg(long, value_name = "TEXT")]
    pub search: Option<String>,

    /// Show only records for which this CEL condition over key, value, headers, topic, partition and timestamp is true
    #[arg(long, value_name = "EXPRESSION")]
    pub filter: Option<String>,

    /// Decode keys with a converter of the node; the formats are those of --values-as
    #[arg(long, value_name = "FORMAT")]
    pub keys_as: Option<String>,

    /// Decode values with a converter of the node: auto, avro, protobuf, jsonschema, long, ...; readable is auto
    /// with decimals as numbers and times in ISO 8601. Announcements and end markers are then left out [default: raw bytes]
    #[arg(long, value_name = "FORMAT")]
    pub values_as: Option<String>,

    /// Template for each record: %t topic, %p partition, %o offset, %d time, %k key, %v value, %h headers, \n \t
    #[arg(long, short = 'F', value_name = "TEMPLATE", conflicts_with = "output")]
    pub format: Option<Template>,

    #[command(flatten)]
    pub access: Access,
}

/// Runs `levada consume`.
pub(in crate::cli) fn run(arguments: &ConsumeArgs) -> Result<(), CliError> {
    let target = arguments.access.target()?;
    let mut filter = arguments.filter.as_deref().map(Filter::compile).transpose()?;
    block_on_with_worker(async {
        let decoding = Decoding::new(&target, arguments.keys_as.as_deref(), arguments.values_as.as_deref())?;
        consume(&Kafka::connect(&target).await?, decoding, filter.as_mut(), arguments).await
    })?;
    if let Some(filter) = filter {
        filter.finish();
    }
    Ok(())
}

async fn consume(
    kafka: &Kafka,
    mut decoding: Decoding,
    mut filter: Option<&mut Filter>,
    arguments: &ConsumeArgs,
) -> Result<(), CliError> {
    let mut read: Vec<Place> = Vec::new();
    for topic in &arguments.topics {
        read.extend(partitions(kafka, topic).await?);
    }
    read.sort();
    read.dedup();
    let from = arguments.from.unwrap_or(if arguments.follow { Position::Latest } else { Position::Earliest });
    let starts = record_positions(kafka, &read, from).await?;
    let mut ends: HashMap<Place, i64> = HashMap::new();
    if !arguments.follow {
        let found = match arguments.until {
            Some(until) => record_positions(kafka, &read, until).await?,
            None => kafka.admin.list_offsets(&read, LATEST, true).await?,
        };
        ends = read.iter().cloned().zip(found).collect();
    }
    // Skip partitions that have nothing to read.
    let wanted =
        read.iter().zip(&starts).filter(|(partition, start)| ends.get(partition).is_none_or(|end| *start < end));
    let wanted: Vec<_> = wanted.map(|((topic, partition), start)| (topic.clone(), *partition, Some(*start))).collect();
    let mut reader =
        kafka.cluster.reader("levada-cli", ReaderOptions { read_committed: true, ..ReaderOptions::default() });
    reader.assign(&wanted).await?;
    let mut left = arguments.count.unwrap_or(usize::MAX);
    let mut out = Vec::new();
    while left > 0 && !wanted.is_empty() {
        let fetched = match fetch(&mut reader).await {
            Err(error) if error.is_retriable() && arguments.follow => Vec::new(),
            fetched => fetched?,
        };

        out.clear();
        for (place, mut records) in fetched {
            if let Some(end) = ends.get(&place) {
                records.truncate(records.partition_point(|record| record.offset < *end));
            }
            if left > 0 && !records.is_empty() {
                decoding.begin(&place.0, place.1).await?;
                left -= put_matches(&mut out, arguments, &decoding, filter.as_deref_mut(), &place, &records, left)?;
            }
        }
        if !out.is_empty() && !write(&out)? {
            return Ok(());
        }
        let at_end = |(topic, partition, position): (Arc<str>, i32, Option<i64>)| {
            ends.get(&(topic, partition)).is_some_and(|end| position.is_some_and(|position| position >= *end))
        };
        if !arguments.follow && reader.positions().into_iter().all(at_end) {
            break;
        }
    }
    Ok(())
}

/// The records of the next fetch, by partition in order.
async fn fetch(reader: &mut PartitionReader) -> Result<Vec<(Place, Vec<Record>)>, ClientError> {
    let mut fetched: Vec<(Place, Vec<Record>)> = Vec::new();
    let each = |topic: &Arc<str>, partition, _, record| match fetched.last_mut() {
        Some((last, records)) if last.1 == partition && last.0 == *topic => records.push(record),
        _ => fetched.push(((Arc::clone(topic), partition), vec![record])),
    };
    reader.next(WAIT, each).await?;

    fetched.sort_by(|(one, _), (other, _)| one.cmp(other));
    Ok(fetched)
}

/// Appends at most `limit` wanted records, and returns their number.
fn put_matches(
    out: &mut Vec<u8>,
    arguments: &ConsumeArgs,
    decoding: &Decoding,
    mut filter: Option<&mut Filter>,
    &(ref topic, partition): &Place,
    records: &[Record],
    limit: usize,
) -> Result<usize, CliError> {
    let [keys, values] = decoding.decoders(topic);
    let mut count = 0;

    for record in records {
        // Whoever decodes the values wants the events, and an announcement would look like a delete.
        if arguments.values_as.is_some() && is_announcement(record) {
            continue;
        }

        let key = record.key.as_ref().map(|bytes| keys.field(bytes));
        let value = record.value.as_ref().map(|bytes| values.field(bytes));

        if is_wanted(arguments, key.as_ref(), value.as_ref())
            && filter
                .as_mut()
                .is_none_or(|filter| filter.matches(topic, partition, record, key.as_ref(), value.as_ref()))
        {
            let shown = Shown {
                topic,
                partition,
                offset: record.offset,
                timestamp: record.timestamp,
                key: key.as_ref().map(Field::shown),
                value: value.as_ref().map(Field::shown),
                headers: &record.headers,
            };
            put(out, arguments, &shown);
            count += 1;
        }

        decoding.check()?;
        for (name, field) in [("key", &key), ("value", &value)] {
            if let Some(cause) = field.as_ref().and_then(Field::failure) {
                say(&format!("the {name} of {topic}/{partition}@{} is not decoded: {cause}", record.offset));
            }
        }
        if count == limit {
            break;
        }
    }
    Ok(count)
}

fn is_announcement(record: &Record) -> bool {
    record.value.is_none() && record.headers.iter().any(|header| header.key == ANNOUNCEMENT_HEADER)
}

fn is_wanted(arguments: &ConsumeArgs, key: Option<&Field<'_, '_>>, value: Option<&Field<'_, '_>>) -> bool {
    let has =
        |value: &[u8], text: &str| text.is_empty() || value.windows(text.len()).any(|part| part == text.as_bytes());
    arguments.key.as_ref().is_none_or(|wanted| key.is_some_and(|key| key.shown() == wanted.as_bytes()))
        && arguments.search.as_ref().is_none_or(|text| value.is_some_and(|value| has(value.shown(), text)))
}

fn put(out: &mut Vec<u8>, arguments: &ConsumeArgs, record: &Shown<'_>) {
    if let Some(template) = &arguments.format {
        return template.write(out, record);
    }

    match arguments.access.output {
        Format::Table => format::write_line(out, record),
        Format::Json => {
            serde_json::to_writer(&mut *out, &format::json(record)).expect("a record has a JSON form");
            out.push(b'\n');
        }
        Format::Yaml => {
            let document = yaml(&serde_json::json!(format::json(record)));
            out.extend_from_slice(format!("---\n{document}").as_bytes());
        }
        Format::Name => {
            out.extend_from_slice(format!("{}/{}@{}\n", record.topic, record.partition, record.offset).as_bytes());
        }
    }
}
