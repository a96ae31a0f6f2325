//! `preset=changes`, and the findings of validation.

use crate::{
    run::{Run, config, is_event, json, on_both_servers, short, while_writing},
    server::Server,
};
use levada_connector_api::{DiagnosticKind, SourceConnector, SourceRecord, TaskSignal, Value};
use levada_connector_mysql::MySqlSource;
use levada_table_format::records::{DeleteLimit, RefillMark, TableAnnouncement};
use levada_table_sync::{RepairEnd, consistency::Reason};
use std::collections::BTreeMap;

on_both_servers!(
    the_connection_and_the_prefix_suffice,
    values_are_exact,
    commit_times_never_go_back,
    joining_tables_are_read_in_full,
    each_change_of_a_table_is_announced_once_and_in_order_with_its_rows,
    renames_read_nothing_again,
    a_first_read_continues_through_renames,
    a_new_name_that_hides_more_gets_its_own_topic,
    a_filled_column_is_reported,
    boundaries_lie_where_the_topics_give_one_commit,
    an_empty_database_is_captured_from_its_first_table,
);

const CHANGES: (&str, &str) = ("preset", "changes");

fn the_connection_and_the_prefix_suffice(server: &Server) {
    server.reset("CREATE TABLE user (id INT PRIMARY KEY, n INT DEFAULT 5)");
    let (source, mut config) = (MySqlSource::mysql(), config(server, &[CHANGES]));
    config.retain(|key, _| !["database.server.id", "database.include.list"].contains(&key.as_str()));
    config.extend(source.preset_defaults(&config));
    let definition = source.info().config_def;
    definition.check(&config).unwrap();
    let kinds: Vec<_> = definition.warnings(&config).into_iter().map(|found| found.kind).collect();
    assert_eq!(kinds, [DiagnosticKind::NULLABLE_DEFAULT]);
    config.insert("table.include.list".to_owned(), "d.mark,user".to_owned());
    let found = definition.warnings(&config).remove(0);
    assert!(found.kind == DiagnosticKind::UNMATCHED_PATTERN && found.message.ends_with("d.user"), "{found}");
}

fn values_are_exact(server: &Server) {
    server.reset("CREATE TABLE t (id INT PRIMARY KEY, да INT DEFAULT 5, ты INT, at DATETIME(6), price DECIMAL(4, 2))");
    let mut run = Run::streaming(server, &[CHANGES]);
    // The catalog has no null any more when the row is streamed.
    server.run(
        "INSERT INTO t VALUES (1, NULL, 2, '0070-01-01 00:00:00.000001', 3.50); DELETE FROM t; TRUNCATE t;
         ALTER TABLE t MODIFY да INT NOT NULL DEFAULT 5",
    );
    let records = run.sync_records(server);
    let row = "1|NULL|2|-59958143999999999|[1,94]";
    assert_eq!(
        records.iter().map(short).collect::<Vec<_>>(),
        [format!("c t {row}"), format!("d t {row}"), "t t ".to_owned()]
    );
    assert_eq!(json(&records[0].value)["after"].as_object().unwrap().len(), 5, "the fields are distinct");
    let Value::Struct(envelope) = &records[0].value else { panic!("no envelope") };
    assert!(envelope.schema.fields[1].schema.fields[1].schema.optional);
}

pub(crate) fn commit_times_never_go_back(server: &Server) {
    const YEAR: i64 = 365 * 86_400;
    let insert =
        |id: i32, shift: i64| format!("SET timestamp = UNIX_TIMESTAMP() + {shift}; INSERT INTO t VALUES ({id})");

    server.reset("CREATE TABLE t (id INT PRIMARY KEY)");
    let mut run = Run::streaming(server, &[CHANGES]);
    server.run(&insert(1, 0));
    server.run(&insert(2, -YEAR));
    server.run(&insert(3, YEAR));
    let mut records = run.sync_records(server);

    // The next task finds these in its backlog.
    run.task.task.stop();
    server.run(&insert(4, -YEAR));
    server.run(&insert(5, YEAR));
    server.run("SET timestamp = 1; XA START 'x'; INSERT INTO t VALUES (6); XA END 'x'; XA PREPARE 'x'");
    server.run("SET timestamp = UNIX_TIMESTAMP() + 2; XA COMMIT 'x'");
    run.restart(&[]);
    records.extend(run.sync_records(server));

    let times: Vec<_> = records.iter().map(|record| json(&record.value)["source"]["ts_us"].as_i64().unwrap()).collect();
    let now: i64 = server.sql("SELECT UNIX_TIMESTAMP()")[0].parse().unwrap();
    assert_eq!(times.len(), 6);
    assert!(times.is_sorted(), "{times:?}");
    assert!(times.iter().all(|micros| (micros / 1_000_000 - now).abs() < YEAR / 2), "{times:?}");
    assert!(times[4] < times[5], "a prepared transaction has the time of its commit: {times:?}");

    if server.is_mysql {
        assert!(times.is_sorted_by(|earlier, later| earlier < later), "MySQL logs each commit's time: {times:?}");
    }
}

fn joining_tables_are_read_in_full(server: &Server) {
    server.reset(
        "CREATE TABLE t (id INT PRIMARY KEY); CREATE TABLE u LIKE t; CREATE TABLE next LIKE t;
         INSERT INTO t VALUES (1); INSERT INTO u VALUES (2); INSERT INTO next VALUES (3)",
    );
    let mut run = Run::streaming(server, &[CHANGES, ("table.include.list", "d.(mark|t)")]);
    let expect = |run: &mut Run, events: &[&str]| {
        run.until("the read", |run| run.has_sent(events.last().unwrap()));

        // An end marker may follow the mark.
        let mut sent = run.sync(server);
        sent.retain(|event| !event.starts_with('-'));
        assert_eq!(sent, events);
    };
    run.restart(&[("table.include.list", "d.(mark|u)")]);
    expect(&mut run, &["r u 2"]);
    server.run("UPDATE t SET id = 4");
    run.sync(server);
    run.restart(&[("table.include.list", "d.(mark|t|u|new)")]);
    expect(&mut run, &["t t ", "r t 4"]);
    server.run("CREATE TABLE new LIKE t; INSERT INTO new VALUES (6); RENAME TABLE t TO old, next TO t");
    expect(&mut run, &["c new 6", "t t ", "r t 3"]);
    server.run("DROP TABLE u; CREATE TABLE u LIKE t; INSERT INTO u VALUES (5)");
    expect(&mut run, &["c u 5", "t u ", "r u 5"]);
    server.run("SET sql_log_bin = 0; UPDATE u SET id = 7");
    let text = r#"{"type": "execute-snapshot", "data": {"data-collections": ["d.u"]}}"#.to_owned();
    run.task.context.signal(TaskSignal { id: "levada-resync-1".to_owned(), text, next: None });
    expect(&mut run, &["t u ", "r u 7"]);
    assert!(!run.has_reported("t", "swap") && !run.has_reported("u", "new"));

    let marks = |run: &Run| {
        let events = run.records.iter().filter(|record| is_event(record));
        events.filter_map(|record| RefillMark::of(&record.headers)).collect::<Vec<_>>()
    };
    let requested_end = RefillMark::End(DeleteLimit::OnePercent);
    run.until("the last end marker", |run| marks(run).last() == Some(&requested_end));
    assert_eq!(marks(&run).iter().filter(|mark| **mark == RefillMark::Begin).count(), 4);
}

fn each_change_of_a_table_is_announced_once_and_in_order_with_its_rows(server: &Server) {
    let text = |record: &SourceRecord| {
        let Some(announcement) = TableAnnouncement::of(&record.headers) else {
            return json(&record.value)["op"].as_str().unwrap_or("end").to_owned();
        };
        let TableAnnouncement { row, description } = announcement.unwrap();

        let mut words: Vec<_> = row.fields.iter().map(|field| field.name.clone()).collect();
        words.extend(description.former_fields.iter().map(|field| format!("-{field}")));
        words.extend(description.is_gone.then(|| "gone".to_owned()));
        words.extend(description.successor);
        words.extend(RefillMark::of(&record.headers).map(|_| "begin".to_owned()));
        words.join(" ")
    };
    let mut expected = Vec::new();
    let mut expect = |run: &mut Run, further: &[&'static str]| {
        let sent = |run: &Run| run.records.iter().filter(|it| &*it.topic == "p.d.t").map(text).collect::<Vec<_>>();
        expected.extend(further.iter().copied());

        run.until("the records", |run| sent(run).len() >= expected.len());
        assert_eq!(sent(run), expected);
    };

    server.reset("CREATE TABLE t (id INT PRIMARY KEY, a VARCHAR(9), b INT)");
    let mut run = Run::streaming(server, &[CHANGES, ("signal.poll.interval.ms", "100")]);
    expect(&mut run, &["id a b"]);
    server.run("ALTER TABLE t DROP b");
    expect(&mut run, &["id a -b"]);

    run.restart(&[]);
    server.run("INSERT INTO t VALUES (1, 'x'); ALTER TABLE t RENAME COLUMN a TO c; INSERT INTO t VALUES (2, 'y')");
    expect(&mut run, &["c", "id c -b", "c"]);

    server.run("ALTER TABLE t MODIFY c BLOB");
    expect(&mut run, &["id c -b begin"]);

    let history = run.offsets.get(serde_json::json!({"server": "p", "levada_table": "d.t"}).as_object().unwrap());
    let end = RepairEnd { table: "d.t".to_owned(), revision: history.unwrap()["levada_revision"].as_i64().unwrap() };
    run.task.context.signal(TaskSignal { id: "end".to_owned(), text: end.signal_text(), next: None });
    expect(&mut run, &["end"]);

    server.run("RENAME TABLE t TO u");
    expect(&mut run, &["id c -b"]);
    server.run("DROP TABLE u");
    expect(&mut run, &["gone"]);
}

fn renames_read_nothing_again(server: &Server) {
    server.reset(
        "CREATE TABLE a (id INT PRIMARY KEY, v VARCHAR(9)); CREATE TABLE b LIKE a;
         INSERT INTO a VALUES (1, 'x'); INSERT INTO b VALUES (1, 'x')",
    );
    let mut run = Run::streaming(server, &[CHANGES]);
    let is_scanned = |run: &Run| run.offset()["levada_unsettled"].is_null();

    run.task.task.stop();
    server.run(
        "RENAME TABLE a TO c, b TO e; INSERT INTO c VALUES (2, 'y');
         ALTER TABLE c CHANGE id code INT, RENAME COLUMN v TO w, RENAME TO f; INSERT INTO f VALUES (3, 'z')",
    );
    run.restart(&[]);
    assert_eq!(run.sync(server), ["c a 2|y", "c a 3|z"]);

    run.restart(&[]);
    server.run("INSERT INTO e VALUES (2, 'y')");
    run.until("the scan", is_scanned);
    assert_eq!(run.sync(server), ["c b 2|y"]);
    assert!(run.records.iter().all(|record| RefillMark::of(&record.headers).is_none()));

    // The name was freed within the hour, so this ends a swap.
    server.run("CREATE TABLE a LIKE e; INSERT INTO a VALUES (7, 'n')");
    run.until("both reads", |run| run.has_sent("r a 7|n") && run.has_sent("r f 3|z"));
    assert!(run.has_sent("t a "));
}

fn a_first_read_continues_through_renames(server: &Server) {
    server.reset("CREATE TABLE t (id INT PRIMARY KEY, v INT) SELECT n AS id, 0 AS v FROM numbers WHERE n <= 300");
    let slow = [("snapshot.max.rows.per.second", "100"), ("incremental.snapshot.chunk.size", "10")];
    let mut run = Run::start(server, &[CHANGES, slow[0], slow[1], ("max.batch.size", "10")]);
    run.until("the first rows", |run| run.has_sent("r t 1|0"));

    server.run("ALTER TABLE t CHANGE id code INT; RENAME TABLE t TO u");
    run.restart(&[]);
    run.until("the last row", |run| run.has_sent("r t 300|0"));

    let mut fields = Vec::new();
    let mut rows = 0;
    for record in run.records.iter().filter(|record| &*record.topic == "p.d.t") {
        if let Some(announcement) = TableAnnouncement::of(&record.headers) {
            fields = announcement.unwrap().row.fields.iter().map(|field| field.name.clone()).collect();
        } else {
            assert!(json(&record.value)["after"].get(&fields[0]).is_some(), "{fields:?}");
            rows += 1;
        }
    }
    assert_eq!(rows, 300);
    assert_eq!(fields, ["code", "v"]);
}

fn a_new_name_that_hides_more_gets_its_own_topic(server: &Server) {
    server.reset("CREATE TABLE t (id INT PRIMARY KEY, Email TEXT); INSERT INTO t VALUES (1, 'private')");
    let mut run = Run::streaming(server, &[CHANGES, ("column.mask.with.3.chars", "d.u.Email")]);

    server.run("RENAME TABLE t TO u");
    run.until("the read", |run| run.has_sent("r u 1|***"));
}

fn a_filled_column_is_reported(server: &Server) {
    server.reset("CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1)");
    let mut run = Run::streaming(server, &[CHANGES]);

    server.run(
        "ALTER TABLE t ADD unfilled INT, ADD token CHAR(36) DEFAULT 'x'; ALTER TABLE t ALTER token DROP DEFAULT;
         ALTER TABLE t ADD last INT NOT NULL",
    );
    run.until("the report", |run| run.has_reported("t", "added last"));

    assert!(run.has_reported("t", "added token"));
    assert!(!run.has_reported("t", "added unfilled"));
}

fn an_empty_database_is_captured_from_its_first_table(server: &Server) {
    server.reset("DROP VIEW numbers, digits; DROP TABLE mark");
    let mut run = Run::start(server, &[CHANGES]);
    MySqlSource::mysql().info().config_def.check(&run.config).unwrap();
    run.until("the first offset", |run| !run.offset().is_null());

    server.run("CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1)");
    run.until("the first row", |run| run.has_sent("c t 1") || run.has_sent("r t 1"));
}

fn boundaries_lie_where_the_topics_give_one_commit(server: &Server) {
    server.reset(
        "CREATE TABLE a (id INT PRIMARY KEY, v INT) SELECT n AS id, 0 AS v FROM numbers WHERE n <= 300;
         CREATE TABLE b (id INT PRIMARY KEY, v INT, FOREIGN KEY (id) REFERENCES a (id) ON DELETE CASCADE);
         INSERT INTO b SELECT * FROM a",
    );
    let keys = [CHANGES, ("consistency", "table"), ("max.batch.size", "20"), ("snapshot.max.rows.per.second", "1000")];
    let mut run = Run::streaming(server, &keys);
    assert!(run.boundaries.is_empty());

    run.restart(&[("consistency", "transaction")]);
    assert!(run.sync(server).is_empty(), "the key needs no snapshot");

    let transfer = |step| {
        format!(
            "BEGIN; UPDATE a SET v = v - 1 WHERE id = {step} % 200 + 1; UPDATE b SET v = v + 1 WHERE id = 200; COMMIT"
        )
    };
    let names = |run: &Run, reason| run.boundaries.iter().any(|(_, it)| it.unsettled.get("d.b") == Some(&reason));
    let is_settled = |run: &Run| run.boundaries.last().is_some_and(|(_, it)| it.unsettled.is_empty());
    while_writing(server, transfer, || {
        run.signal("execute-snapshot", serde_json::json!({"data-collections": ["d.b"], "type": "blocking"}));
        run.until("the read", |run| names(run, Reason::Copying));
        run.until("its end", is_settled);

        server.run("DELETE FROM a WHERE id > 290");

        // MySQL itself logs the rows that a foreign key deletes.
        if !server.is_mysql {
            run.until("the cascade", |run| names(run, Reason::Cascade));
            run.until("its rows", is_settled);
        }
    });
    run.sync(server);

    let mut rows = BTreeMap::new();
    let mut applied = 0;
    for (count, boundary) in run.boundaries.iter().filter(|(_, boundary)| boundary.unsettled.is_empty()) {
        for event in run.records[std::mem::replace(&mut applied, *count)..*count].iter().map(short) {
            match event.split([' ', '|']).map(str::to_owned).collect::<Vec<_>>().as_slice() {
                [operation, table, ..] if operation == "t" => rows.retain(|(own, _), _| own != table),
                [operation, table, id, ..] if operation == "d" => _ = rows.remove(&(table.clone(), id.clone())),
                [_, table, id, value] => _ = rows.insert((table.clone(), id.clone()), value.parse::<i64>().unwrap()),
                _ => {}
            }
        }

        assert_eq!(rows.values().sum::<i64>(), 0, "{boundary:?}");
        assert_eq!(rows.keys().filter(|(table, _)| table == "b").count() * 2, rows.len(), "{boundary:?}");
    }
    assert_eq!(rows.len(), 580);
}
