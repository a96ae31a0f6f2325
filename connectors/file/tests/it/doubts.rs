//! An import changes no value and no count: a file proves how it is read, or waits.

use crate::{
    contents::gzip,
    import::{kinds, start},
    spool::fields,
    spool_formats::xlsx,
    world::World,
};
use levada_connector_api::{Fix, testkit::SourceRun};
use std::{
    fs,
    time::{Duration, Instant},
};

/// All rows until the marker `end`, which is in the last file. Cells are separated by `|`, and rows by spaces.
fn table(world: &World, keys: &[(&str, &str)], end: &str) -> (String, SourceRun) {
    world.write(&format!("in/z-{end}.jsonl"), format!(r#"{{"items":[{{"end":"{end}"}}]}}"#));
    let mut run = start(world, &[&[("preset", "table")], keys].concat());

    let mut rows = Vec::new();
    let began = Instant::now();
    loop {
        assert!(began.elapsed() < Duration::from_secs(60), "{:?}", run.context.diagnostics());

        for record in run.poll().unwrap() {
            let text = record.value.to_text(None);
            if text.contains("end=") {
                run.commit().unwrap();
                return (rows.join(" "), run);
            }
            if !text.starts_with("Struct") {
                rows.push(text);
                continue;
            }

            let cells: Vec<_> = fields(&record.value).iter().map(|cell| cell.to_text(None)).collect();
            rows.push(cells[..cells.len() - 1].join("|"));
        }
    }
}

/// The settings that the commands of the only report offer, which is that of a waiting file.
fn choices(run: &SourceRun) -> Vec<(String, String)> {
    assert_eq!(kinds(run), ["file_waits"]);

    let remedies = run.context.diagnostics().remove(0).remedies.into_iter();
    let settings = remedies.flat_map(|remedy| match remedy.fix {
        Some(Fix::Configure { set, .. }) => set,
        other => panic!("{other:?}"),
    });
    settings.collect()
}

#[test]
fn a_file_that_proves_its_rows_needs_no_key() {
    for (name, content, expected) in [
        ("a.csv", "item,net\ncup,100\nmug,200\nTotal,300\n", "cup|100 mug|200"),
        ("a.csv", "id;net;tax\n1;1,5;0\n2;2,25;1\nTotal sales;3,75;1\n", "1|1.5|0 2|2.25|1"),
        ("a.csv", "firm,net\nBP,9\nTotal,8\nEni,7\nOMV,5\n", "BP|9 Total|8 Eni|7 OMV|5"),
        ("a.csv", "film,year\nUp,2009\nTotal Recall,1990\n", "Up|2009 Total Recall|1990"),
        ("a.csv", "id,net\n1,5\n\u{feff}id,net\n2,6\nid,net\n3,7\n", "1|5 2|6 3|7"),
        ("a.csv", "treatment,n\ntreatment,1\ntreatment,2\n", "treatment|1 treatment|2"),
        ("a.csv", "app,version\na,1.1\nb,1.10\n", "a|1.1 b|1.10"),
        ("a.csv", "item,net\n1.9,1.50\n1.10,2.5\n", "1.9|1.5 1.10|2.5"),
        ("a.tsv", "id\tname\n1\t\"Classic\n2\tHook\n3\t12\" shelf\n", "1|\"Classic 2|Hook 3|12\" shelf"),
        ("a.txt", "id\ttitle\n1\tDay\n2\t\"Home\" (live)\n", "1|Day 2|\"Home\" (live)"),
        ("a.tsv", "id\tnote\n1\t\"a\nb\"\n2\t\"c\td\"\n", "1|a\nb 2|c\td"),
        ("a.tsv", "id\tnote\n1\t\"12\"\" nail\"\n2\t\"\"\n", "1|12\" nail 2|"),
    ] {
        let world = World::new();
        world.write(&format!("in/{name}"), content);

        let (rows, run) = table(&world, &[], "1");
        assert_eq!(rows, expected);
        assert!(kinds(&run).iter().all(|kind| kind == "lines_skipped"), "{content}: {:?}", kinds(&run));
    }
}

#[test]
fn a_missing_value_in_the_first_row_is_no_unit() {
    for missing in ["NA", "**", "-", "12a"] {
        let world = World::new();
        world.write("in/a.csv", format!("name,age\nAnn,{missing}\nBo,3\nCy,4\n"));

        assert_eq!(kinds(&table(&world, &[], "1").1), ["odd_cells"], "{missing}");
    }
}

#[test]
fn a_doubtful_file_waits_alone_and_its_first_command_reads_it() {
    let file = |text: &str| text.as_bytes().to_vec();
    for (name, content, kind, expected) in [
        ("a.csv", file("a,b\nx,1\ny,4\n,5\n"), "totals_row", "x|1 y|4"),
        ("a.csv", file("a,b,c\nx,1,2\ny,4,4\nTotal,5,3\n"), "totals_row", "x|1|2 y|4|4"),
        ("a.csv", file("a,b\nx,1\ny,4\nSubtotal,5\nz,2\nSubtotal,2\n"), "totals_row", "x|1 y|4 z|2"),
        ("a.csv", file("a,b\nTotal,5\nx,1\ny,4\n"), "totals_row", "x|1 y|4"),
        ("a.csv", file("a,b\n,kg\nx,1\n"), "units_row", "x|1"),
        ("a.csv", file("x,1\ny,2\n"), "header_like_data", "x|1 y|2"),
        ("a.csv", file("on,up\non,in\noff,up\n"), "header_like_data", "on|up on|in off|up"),
        ("a.csv", file("a@x.org\nb@x.org\n"), "header_like_data", "a@x.org b@x.org"),
        ("a.tsv", file("a\tb\n1\t\"Up\"\n2\t\"Go\" on\n"), "quotes_unclear", "1|\"Up\" 2|\"Go\" on"),
        ("a.tsv", file("a\tb\n1\t\"Old\n2\t12\"\n"), "quotes_unclear", "1|\"Old 2|12\""),
        ("a.json", file(r#"{"order": 3, "items": [{"n": 1}]}"#), "members_not_read", "{n=1, __file=a.json}"),
        ("a.xlsx", xlsx(&["n|twice", "1|f:2", "2|f:"], ""), "formula_without_value", "1|2 2|null"),
    ] {
        let world = World::new();
        world.write(&format!("in/{name}"), &content);
        let (rows, run) = table(&world, &[], "1");
        assert_eq!(rows, "", "{expected}");

        let (key, value) = choices(&run).remove(0);
        let (rows, run) = table(&world, &[(&key, &value)], "2");
        assert_eq!(rows, expected);
        assert!(!kinds(&run).contains(&"file_waits".to_owned()), "{expected}");

        let accepting = World::new();
        accepting.write(&format!("in/{name}"), &content);
        assert!(kinds(&table(&accepting, &[("file.on.doubt", "import")], "1").1).contains(&kind.to_owned()), "{kind}");
    }
}

#[test]
fn the_second_command_says_that_the_file_is_right() {
    for (content, expected) in [
        ("a,b\nx,1\nTotal,1\n", "x|1 Total|1"),
        ("a,b\nx,1\ny,2\nTotal Recall,3\n", "x|1 y|2 Total Recall|3"),
        ("a,b\nx,2\ny,2\nsum,4\n", "x|2 y|2 sum|4"),
        ("a\tb\n1\t\"c\nd\te\"\n", "1|c\nd\te"),
        ("x,1\ny,2\n", "y|2"),
    ] {
        let world = World::new();
        world.write("in/a.csv", content);

        let (key, value) = choices(&table(&world, &[], "1").1).remove(1);
        let (rows, run) = table(&world, &[(&key, &value)], "2");
        assert_eq!(rows, expected);
        assert_eq!(kinds(&run), [""; 0]);
    }
}

#[test]
fn a_copy_waits_until_it_is_skipped_or_added() {
    for (choice, expected) in [("skip", ""), ("add", "1")] {
        let world = World::new();
        world.write("in/a.csv", "n\n1\n");
        world.write("in/b.csv.gz", gzip(b"n\n1\n"));

        let (rows, run) = table(&world, &[], "1");
        assert_eq!(rows, "1");
        assert!(choices(&run).contains(&("file.on.copy".to_owned(), choice.to_owned())));

        let (rows, run) = table(&world, &[("file.on.copy", choice)], "2");
        assert_eq!(rows, expected);
        assert_eq!(kinds(&run), [""; 0]);
        assert_eq!(kinds(&table(&world, &[], "3").1), [""; 0], "the decision on that file stays");
    }
}

#[test]
fn a_file_that_contradicts_earlier_rows_waits_unless_it_replaces_them() {
    let world = World::new();
    world.write("in/a.csv", "id,visits\n1,1.200\n2,7\n3,8\n");
    table(&world, &[], "1");

    world.write("in/b.csv", "id,visits\n4,1.200.000\n");
    assert_eq!(choices(&table(&world, &[], "2").1)[0], ("parser.decimal.separator".to_owned(), ",".to_owned()));

    fs::remove_file(world.path("in/b.csv")).unwrap();
    world.write("in/a.csv", "id,visits\n1,1.200.000\n2,7\n3,8\n");
    assert_eq!(kinds(&table(&world, &[], "3").1), [""; 0]);
}

#[test]
fn a_decimal_comma_does_not_contradict_whole_dollars() {
    let world = World::new();
    world.write("in/a.csv", "id,amount\n1,\"$3,915\"\n2,$610\n");
    assert_eq!(table(&world, &[], "1").0, "1|3915 2|610");

    world.write("in/b.csv", "id;amount\n3;5.190,25\n4;826,50\n");
    assert_eq!(table(&world, &[], "2").0, "3|5190.25 4|826.5");
}

#[test]
#[ignore = "slow"]
fn a_large_file_is_recognized_after_its_compression() {
    let world = World::new();
    let content = format!("text\n{}", format!("{}\n", "x".repeat(100_000)).repeat(700));
    world.write("in/a.csv", &content);
    table(&world, &[], "1");

    world.write("in/a.csv.zst", zstd::encode_all(content.as_bytes(), 1).unwrap());
    let (rows, run) = table(&world, &[], "2");
    assert_eq!(rows.len(), 0);
    assert_eq!(kinds(&run), ["file_waits"]);
}
