//! The Parquet files of a change log say where a view stops while a refill is unfinished (invariant 23).

use crate::{
    directory::{commit_until, files},
    known_target::{Lake, change, put},
};
use levada_connector_api::{
    Bytes, Schema, SchemaType, SinkRecord, TopicPartition, Value, cluster::TRIMMED, extension::Extension,
    inventory::LINK_KEY, testkit::record,
};
use levada_formats::{ReadLimits, parquet_footer};
use levada_table_format::records::{
    DeleteLimit, Description, OpenRefill, RefillMark, TableAnnouncement, TakesAnnouncements,
};
use std::{fs, sync::Arc};

/// What a file's footer says.
#[derive(Debug)]
struct Footer {
    name: String,
    link: Vec<String>,
    rows: i64,
    columns: usize,
}

fn lake() -> Lake {
    let mut lake = Lake::new();
    lake.set("format.class", "ParquetFormat");
    lake
}

fn partition() -> TopicPartition {
    TopicPartition { topic: "t".into(), partition: 0 }
}

fn announcement(offset: i64, mark: Option<RefillMark>) -> SinkRecord {
    let row = Arc::new(Schema::new(SchemaType::Struct));
    let mut headers = vec![TableAnnouncement { row, description: Description::default() }.header()];
    headers.extend(mark.map(RefillMark::headers).unwrap_or_default().iter().cloned());

    SinkRecord { headers: headers.into(), ..record("t", 0, offset, Value::Null) }
}

/// One record for each letter from the offset `first` on. `A` is an announcement, `W` one that withholds the table, `B` a
/// truncation that begins a refill, and `E` an end marker. Any other letter is an operation.
fn records(first: i64, letters: &'static str) -> Vec<SinkRecord> {
    let of_letter = |(index, offset): (usize, i64)| match &letters[index..=index] {
        "A" => announcement(offset, None),
        "W" => announcement(offset, Some(RefillMark::Begin)),
        "B" => SinkRecord { headers: RefillMark::Begin.headers(), ..change("t", offset) },
        "E" => {
            let headers = RefillMark::End(DeleteLimit::UNLIMITED).headers();
            SinkRecord { headers, ..record("t", 0, offset, Value::Null) }
        }
        operation => change(operation, offset),
    };
    (0..letters.len()).zip(first..).map(of_letter).collect()
}

/// In the order in which the files have appeared.
fn footers(lake: &Lake) -> Vec<Footer> {
    let read = |(name, content): (String, Vec<u8>)| {
        let footer = parquet_footer(&Bytes::from(content), ReadLimits::default()).unwrap();
        let footer = footer.file_metadata();
        let entry = footer.key_value_metadata().unwrap().iter().find(|entry| entry.key == LINK_KEY).unwrap();

        let link = entry.value.as_ref().unwrap().split(' ').map(str::to_owned).collect();
        Footer { name, link, rows: footer.num_rows(), columns: footer.schema_descr().num_columns() }
    };

    let mut footers: Vec<_> = files(&lake.world.path("out/t")).into_iter().map(read).collect();
    footers.sort_by_key(|footer| footer.link[0].parse::<i64>().unwrap());
    footers
}

/// Each file's first position, and after `<` the position at which it makes a view stop.
fn marks(lake: &Lake) -> String {
    let mark = |Footer { link, .. }: Footer| match link.get(6) {
        Some(refill) => format!("{}<{refill}", link[0]),
        None => link[0].clone(),
    };
    footers(lake).into_iter().map(mark).collect::<Vec<_>>().join(" ")
}

#[test]
fn files_name_the_first_unfinished_refill_until_an_end_or_a_truncation() {
    for (letters, expected) in [
        ("ccccBrrrrE", "0 4<4 8"),
        ("cBrE", "0"),
        ("cBrrrBrrrE", "0<1 4<1 8"),
        ("cBrrrtccc", "0<1 4<1 5"),
        ("ctrrErrrr", "0 5"),
        ("BEcBrr", "0 2<3"),
        ("AccAcc", "1"),
        ("AcWuuuu", "1 3<2"),
        ("AcWuuuuE", "1 3<2 7"),
        ("cWuWuABrrrE", "0 2<1 8"),
        ("cWutccc", "0 2<1 3"),
        ("cWEcccc", "0 3"),
        ("AWcccc", "2<1"),
    ] {
        let mut lake = lake();
        lake.write_records(&records(0, letters));

        assert_eq!(marks(&lake), expected, "{letters}");
    }
}

#[test]
fn only_the_last_directory_ends_a_refill() {
    let mut lake = lake();
    lake.set("partitioner.class", "FieldPartitioner");
    lake.set("partition.field.name", "side");

    lake.write_records(&records(0, "BrrE"));
    lake.write_records(&records(4, "BrrrE"));

    assert_eq!(marks(&lake), "0<0 1 4<4 5<4 8");
    assert_eq!(footers(&lake)[4].name, "side=1/t+0+0000000008.snappy.parquet");
}

#[test]
fn a_restarted_task_ends_a_refill_with_the_columns_of_the_previous_file() {
    for (is_moved, columns) in [(false, 3), (true, 2)] {
        let mut lake = lake();
        lake.write_records(&records(0, "cBrr"));
        if is_moved {
            fs::remove_file(lake.world.path("out/t").join(&footers(&lake)[0].name)).unwrap();
        }
        lake.write_records(&records(4, "Ecccc"));

        let [.., end, next] = &footers(&lake)[..] else { panic!("a file is missing") };
        assert_eq!((end.rows, end.columns), (0, columns));
        assert_eq!(end.link.join(" "), "4 3 0 4 -");
        assert_eq!(next.link.join(" "), "5 8 0 4 4", "no file needs the one without rows");
    }
}

#[test]
fn a_replay_after_a_crash_writes_the_same_files() {
    assert_replay_is_equal("ccccBrrrEBrE", "0 4<4 8 9");
    assert_replay_is_equal("AcWuuuuEWEcW", "1 3<2 7 10");
}

fn assert_replay_is_equal(letters: &'static str, expected: &str) {
    let all = records(0, letters);
    let mut whole = lake();
    whole.write_records(&all);

    // The first commit stores the boundaries, and the crash loses the later ones.
    let mut lake = lake();
    let mut run = lake.start();
    put(&mut run, &all);
    commit_until(&mut run, &mut lake.group, 0);
    commit_until(&mut run, &mut lake.group.clone(), 12);
    run.stop();

    fs::remove_dir_all(lake.world.path("out/t")).unwrap();
    lake.write_records(&all);

    assert_eq!(marks(&lake), expected);
    assert_eq!(files(&lake.world.path("out/t")), files(&whole.world.path("out/t")));
}

#[test]
fn a_new_sink_continues_an_unfinished_refill() {
    let mut lake = lake();
    lake.write_records(&records(0, "cBrr"));

    lake.group.clear();
    lake.write_records(&records(4, "rrrrE"));
    assert_eq!(marks(&lake), "0<1 4<1 8");

    lake.group.clear();
    lake.write_records(&records(0, "cBrrrrrrEcccc"));
    assert_eq!(marks(&lake), "0<1 4<1 8 9");
}

/// The refill that the committed offset names.
fn open_refill(lake: &Lake) -> Option<OpenRefill> {
    OpenRefill::of(&lake.group[&partition()].1)
}

#[test]
fn only_a_change_log_takes_announcements_and_writes_nothing_for_them() {
    for format in ["ParquetFormat", "AvroFormat", "JsonFormat"] {
        let mut lake = Lake::new();
        lake.set("format.class", format);

        assert!(lake.write_records(&records(0, "AA")).is_empty());
        assert!(!lake.world.path("out/t").exists(), "{format}");

        assert!(lake.write_records(&records(2, "WEccAcc")).is_empty());
        assert_eq!(files(&lake.world.path("out/t")).len(), 1, "{format}");
    }

    for (preset, expected) in [("changes", true), ("", false)] {
        let mut lake = Lake::new();
        lake.set("preset", preset);

        let run = lake.start();
        let response = TakesAnnouncements {}.call(|name, request| run.task.extension(name, request));
        assert_eq!(response.unwrap(), Some(expected));
        run.stop();
    }
}

#[test]
fn the_links_cover_the_offsets_of_announcements() {
    let mut lake = lake();
    lake.write_records(&records(0, "A"));
    lake.write_records(&records(1, "ccccA"));
    lake.write_records(&records(6, "cccc"));

    let links: Vec<_> = footers(&lake).iter().map(|footer| footer.link.join(" ")).collect();
    assert_eq!(links, ["1 4 - 0 0", "6 9 1 5 5"]);
}

#[test]
fn a_withheld_table_stays_so_through_a_restart_before_its_next_row() {
    // The file before the announcement is still being written when that arrives.
    let mut lake = lake();
    lake.write_records(&records(0, "ccW"));
    assert_eq!(open_refill(&lake), Some(OpenRefill::Staged(2)));

    lake.write_records(&records(3, "A"));
    lake.write_records(&records(4, "uuuu"));
    assert_eq!(marks(&lake), "0 4<2");

    lake.write_records(&records(8, "E"));
    assert_eq!(marks(&lake), "0 4<2 8");
    assert_eq!(open_refill(&lake), None);
}

#[test]
fn a_withheld_table_stays_so_through_a_restore_before_its_next_row() {
    let mut lake = lake();
    lake.write_records(&records(0, "ccW"));

    lake.cluster.recoveries = 1;
    lake.write_records(&records(3, "uuuu"));
    assert_eq!(marks(&lake), "0 3<2");
}

#[test]
fn a_repair_without_rows_ends_without_a_file() {
    for (before, expected) in [("AAW", ""), ("AcW", "1")] {
        let mut lake = lake();
        lake.write_records(&records(0, before));
        lake.write_records(&records(3, "E"));

        assert_eq!(open_refill(&lake), None);
        let has_folder = lake.world.path("out/t").exists();
        assert_eq!(if has_folder { marks(&lake) } else { String::new() }, expected);
    }
}

#[test]
fn a_new_sink_resumes_at_a_mark_that_no_file_has() {
    let mut lake = lake();
    lake.write_records(&records(0, "ccWA"));

    // Retention has removed the rows, so the sink seeks to where its files end.
    lake.group.insert(partition(), (2, TRIMMED.to_owned()));
    let run = lake.start();
    assert_eq!(run.context.seeks(), [(partition(), 2)]);
    run.stop();
}

#[test]
fn an_announcement_does_not_hide_the_truncation_that_begins_a_recreated_topic() {
    for batches in [&["A", "BrrE"][..], &["WBrrE"]] {
        let mut lake = lake();
        lake.write_records(&records(0, "cccc"));

        lake.group.clear();
        lake.topic_id = "second";
        let mut run = lake.start();
        for (first, letters) in (0..).zip(batches) {
            put(&mut run, &records(first, letters));
        }

        assert_eq!(run.context.diagnostics(), []);
        run.stop();
    }
}

#[test]
fn a_late_start_is_reported_at_an_announcement() {
    let mut lake = lake();
    lake.group.insert(partition(), (5, TRIMMED.to_owned()));

    assert_eq!(lake.write_records(&records(5, "A")), ["incomplete_files"]);
}
