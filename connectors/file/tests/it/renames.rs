//! The files of a change log keep each column's first name, and say from where on saved views are outdated.

use crate::{
    directory::{commit_until, files},
    known_target::{Lake, put},
};
use levada_connector_api::{Bytes, Schema, SchemaType, SinkRecord, Value, inventory::LINK_KEY, testkit::record};
use levada_formats::{ReadLimits, parquet_footer};
use levada_table_format::records::{ColumnDescription, Description, OUTDATED_KEY, RefillMark, TableAnnouncement};
use std::{fs, sync::Arc};

fn lake(format: &str) -> Lake {
    let mut lake = Lake::new();
    lake.set("format.class", format);
    lake
}

/// One record for each step from the offset 0 on. `=a,-,c` announces the columns with the numbers 1 and 3, and `!` in
/// place of `=` also withholds the table. `gone` announces its end. Any other step is an operation.
fn records(steps: &'static str) -> Vec<SinkRecord> {
    let column = |name, kind| (name, Arc::new(Schema::new(kind)));
    let mut row = Arc::new(Schema::new(SchemaType::Struct));

    let of_step = |(step, offset): (&'static str, i64)| {
        let mut description = Description { is_gone: step == "gone", ..Description::default() };

        if let Some(names) = step.strip_prefix(['=', '!']) {
            let numbered = names.split(',').zip(1..).filter(|(name, _)| *name != "-");
            let describe =
                |(name, number): (&str, i32)| ColumnDescription { number, name: name.into(), ..Default::default() };
            description.columns = numbered.clone().map(describe).collect();

            let own = numbered.map(|(name, _)| column(name, SchemaType::Int64));
            let added = [column("__op", SchemaType::String), column("__offset", SchemaType::Int64)];
            row = Arc::new(Schema::structure(own.chain(added)));
        } else if !description.is_gone {
            let own = (1..).take(row.fields.len() - 2).map(Value::Int64);
            let values = own.chain([Value::string(step), Value::Int64(offset)]).collect();
            let value = Value::structure(Arc::clone(&row), values);
            return SinkRecord { value_schema: Some(Arc::clone(&row)), ..record("t", 0, offset, value) };
        }

        let mut headers = vec![TableAnnouncement { row: Arc::clone(&row), description }.header()];
        if step.starts_with('!') {
            headers.extend(RefillMark::Begin.headers().iter().cloned());
        }
        SinkRecord { headers: headers.into(), ..record("t", 0, offset, Value::Null) }
    };
    steps.split(' ').zip(0..).map(of_step).collect()
}

/// For each Parquet file, its number of rows and its own columns. After `>` follows the position that outdates views, and
/// after `<` that at which they stop.
fn footers(lake: &Lake) -> Vec<String> {
    let describe = |(_, content): (String, Vec<u8>)| {
        let footer = parquet_footer(&Bytes::from(content), ReadLimits::default()).unwrap();
        let footer = footer.file_metadata();
        let entry = |key: &str| footer.key_value_metadata()?.iter().find(|entry| entry.key == key)?.value.clone();

        let names = footer.schema_descr().columns().iter().map(|column| column.name());
        let names: Vec<_> = names.filter(|name| !name.starts_with("__")).collect();
        let outdated = entry(OUTDATED_KEY).map(|position| format!(" >{position}")).unwrap_or_default();
        let refill =
            entry(LINK_KEY).and_then(|link| Some(format!(" <{}", link.split(' ').nth(6)?))).unwrap_or_default();
        format!("{} {}{outdated}{refill}", footer.num_rows(), names.join(","))
    };
    files(&lake.world.path("out/t")).into_iter().map(describe).collect()
}

#[test]
fn exchanged_columns_keep_their_names_through_a_restart() {
    let all = records("=a,b c =b,a c c c c");
    let mut lake = lake("JsonFormat");
    assert!(lake.write_records(&all[..3]).is_empty());
    assert!(lake.write_records(&all[3..]).is_empty());

    let written = files(&lake.world.path("out/t"));
    assert_eq!(written.len(), 2);
    for (_, content) in written {
        assert!(String::from_utf8(content).unwrap().lines().all(|line| line.starts_with(r#"{"a":1,"b":2,"#)));
    }
}

#[test]
fn each_description_begins_a_file_and_an_idle_table_outdates_its_views() {
    for (steps, expected) in [
        ("=a,b c =a,x c c gone", &["1 a,b", "2 a,b"][..]),
        ("=a,b c =a,-", &["1 a,b", "0 a,b >2"]),
        ("=a,b c =a,- c gone", &["1 a,b", "0 a,b >2", "1 a >2"]),
        ("=a,b c !a,- u gone", &["1 a,b", "0 a,b >2", "1 a >2 <2"]),
        ("=a,b =x,-,b c gone", &["1 x,b >1"]),
    ] {
        let mut lake = lake("ParquetFormat");
        assert!(lake.write_records(&records(steps)).is_empty(), "{steps}");
        assert_eq!(footers(&lake), expected, "{steps}");
    }
}

#[test]
fn a_taken_name_is_reported_until_a_truncation() {
    let all = records("=a,b c =a,x,b c c c c =a,x,b t r r r");
    let mut lake = lake("ParquetFormat");

    assert_eq!(lake.write_records(&all[..7]), ["incomplete_files"]);
    assert_eq!(lake.write_records(&all[7..8]), ["incomplete_files"]);
    assert!(lake.write_records(&all[8..]).is_empty());
    assert_eq!(footers(&lake), ["1 a,b", "4 a,b,b__1", "4 a,x,b >8"]);
}

#[test]
fn a_replay_behind_the_stored_descriptions_writes_the_same_files() {
    let all = records("=a,b,c c =x,b,- c =x,b,-,a c c t r =y,b,-,a c gone");
    let mut whole = lake("ParquetFormat");
    whole.write_records(&all);

    // The first commit stores the boundaries, and the crash loses the later ones.
    let mut lake = lake("ParquetFormat");
    let mut run = lake.start();
    put(&mut run, &all);
    commit_until(&mut run, &mut lake.group, 0);
    commit_until(&mut run, &mut lake.group.clone(), 12);
    run.stop();

    fs::remove_dir_all(lake.world.path("out/t")).unwrap();
    assert!(lake.write_records(&all).is_empty());

    assert_eq!(footers(&lake), ["1 a,b,c", "0 a,b,c >2", "1 a,b >2", "2 a,b,a__1 >2", "2 x,b,a >7", "1 x,b,a >7"]);
    assert_eq!(files(&lake.world.path("out/t")), files(&whole.world.path("out/t")));
}

#[test]
fn directories_keep_the_first_name_of_their_column() {
    let mut lake = lake("JsonFormat");
    lake.set("partitioner.class", "FieldPartitioner");
    lake.set("partition.field.name", "b");
    lake.write_records(&records("=a,b c =b,x c gone"));

    let written = files(&lake.world.path("out/t"));
    assert_eq!(written.len(), 2);
    assert!(written.iter().all(|(name, _)| name.starts_with("b=2/")));
}

#[test]
fn a_recreated_topic_continues_the_folder_after_a_resynchronization() {
    let mut lake = lake("ParquetFormat");
    assert!(lake.write_records(&records("=a c =x c gone")).is_empty());

    lake.group.clear();
    lake.topic_id = "second";
    let returned = records("=x t r r r");
    assert_eq!(lake.write_records(&returned[..1]), ["incomplete_files"]);
    assert!(lake.write_records(&returned[1..]).is_empty());

    assert_eq!(footers(&lake), ["1 a", "1 a", "4 a"]);
}

#[test]
fn deleted_descriptions_of_a_renamed_column_are_reported() {
    let all = records("=a c =x c c c c");
    let mut lake = lake("ParquetFormat");
    lake.write_records(&all[..3]);

    let state = lake.world.path("out/.levada-target");
    let (name, _) = files(&state).into_iter().find(|(name, _)| name.ends_with("descriptions")).unwrap();
    fs::remove_file(state.join(name)).unwrap();

    assert_eq!(lake.write_records(&all[3..]), ["incomplete_files"]);
}
