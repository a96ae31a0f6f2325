//! Servers whose clock is not in UTC.

use crate::{database::Database, query::ids, records::*};
use levada_connector_api::{OffsetMap, SchemaType, Value, logical, testkit::Offsets};

scenarios!(
    servers: a_local_column_follows_the_clock_of_the_server,
    the_url_sets_the_zone_of_the_session,
    offsets_from_a_session_in_utc_neither_skip_nor_repeat_rows,
    instants_of_a_repeated_hour_stay_distinct,
    triggers_see_the_offset_of_each_season,
    a_skipped_or_repeated_local_hour_loses_no_rows,
    defaults_of_a_target_use_the_clock_of_the_server,
);

const KEYS: [(&str, &str); 2] = [("mode", "timestamp"), ("timestamp.column.name", "at")];

fn set_zone(database: &Database, zone: &str) {
    database.sql(&format!("SET GLOBAL time_zone = '{zone}'"));
}

fn a_local_column_follows_the_clock_of_the_server(database: &Database) {
    for (server, configured) in
        [("-05:00", None), ("+05:00", None), ("-05:00", Some("UTC")), ("+05:00", Some("+05:00"))]
    {
        set_zone(database, server);
        database.sql(&format!(
            "DROP TABLE IF EXISTS t; CREATE TABLE t (id INT, at DATETIME NOT NULL); SET time_zone = '{server}';
             INSERT INTO t VALUES (1, NOW() - INTERVAL 2 HOUR), (2, NOW())"
        ));
        let mut keys = vec![KEYS[0], KEYS[1], ("timestamp.delay.interval.ms", "3600000")];
        keys.extend(configured.map(|zone| ("db.timezone", zone)));
        let mut run = database.source(&keys, &Offsets::default());
        assert_eq!(ids(&run.take(1).unwrap()), [1], "{server}");
        run.expect_nothing();
        let is_reported = configured != Some(server);
        run.poll_until(|run| {
            run.context.problems().iter().any(|problem| problem.text.contains("db.timezone is UTC")) == is_reported
        });
    }
}

fn the_url_sets_the_zone_of_the_session(database: &Database) {
    set_zone(database, "+05:00");
    for (parameters, hours) in [
        ("", 5),
        ("serverTimezone=UTC", 5),
        ("connectionTimeZone=UTC&forceConnectionTimeZoneToSession=true", 0),
        ("timezone=GMT-3", -3),
    ] {
        let url = format!("jdbc:mysql://127.0.0.1:{}/d?user=root&{parameters}", database.port());
        let keys = [
            ("mode", "bulk"),
            ("connection.url", &url),
            ("query", "SELECT TIMESTAMPDIFF(HOUR, UTC_TIMESTAMP(), NOW()) AS hours"),
        ];
        assert_eq!(ids(&database.source(&keys, &Offsets::default()).take(1).unwrap())[0], hours, "{parameters}");
    }
}

fn offsets_from_a_session_in_utc_neither_skip_nor_repeat_rows(database: &Database) {
    database.sql(
        "CREATE TABLE t (id INT, n BIGINT, instant TIMESTAMP NULL, plain DATETIME);
         INSERT INTO t VALUES (0, 1720000000, '2024-07-03 09:46:40', instant), (1, 1720000001, '2024-07-03 09:46:41', instant)",
    );
    let partition = OffsetMap::from_iter([("query".to_owned(), "query".into())]);
    for (zone, time) in [
        ("-05:00", "FROM_UNIXTIME(n)"),
        ("+05:00", "CAST(instant AS DATETIME)"),
        ("-05:00", "instant"),
        ("+05:00", "plain"),
    ] {
        set_zone(database, zone);
        let (offsets, query) = (Offsets::default(), format!("SELECT id, {time} AS at FROM t"));
        offsets.set(&partition, OffsetMap::from_iter([("timestamp".to_owned(), 1_720_000_000_000_i64.into())]));
        let keys = [KEYS[0], KEYS[1], ("query", &query)];
        let mut run = database.source(&keys, &offsets);
        assert_eq!(ids(&run.take(1).unwrap()), [1], "{time}");
        run.commit().unwrap();
        run.stop();
        database.source(&keys, &offsets).expect_nothing();
    }
}

fn instants_of_a_repeated_hour_stay_distinct(database: &Database) {
    const CHANGE: i64 = 1_729_990_800;
    database.sql(&format!(
        "INSERT INTO mysql.time_zone VALUES (9, 'N'); INSERT INTO mysql.time_zone_name VALUES ('Autumn', 9);
         INSERT INTO mysql.time_zone_transition_type VALUES (9, 0, 3600, 0, 'W'), (9, 1, 7200, 1, 'S');
         INSERT INTO mysql.time_zone_transition VALUES (9, 1711846800, 1), (9, {CHANGE}, 0);
         CREATE TABLE t (id INT, at TIMESTAMP NOT NULL DEFAULT CURRENT_TIMESTAMP, INDEX (at))"
    ));
    set_zone(database, "Autumn");
    let (mut sink, mut run) = (database.try_sink(&[]).unwrap(), database.source(&KEYS, &Offsets::default()));
    for (id, seconds) in (0..).zip([CHANGE - 600, CHANGE + 600, CHANGE + 3000]) {
        let at = Value::Int64(seconds * 1000);
        sink.put(&[record(
            id.into(),
            &[],
            &[int("id", id), named("at", logical::TIMESTAMP, SchemaType::Int64, at.clone())],
        )])
        .unwrap();
        let read = run.take(1).unwrap();
        assert!(matches!(&read[0].value, Value::Struct(row) if row.values == [Value::Int32(id), at]), "{read:?}");
    }
    run.expect_nothing();
}

/// Uses the zone of the previous scenario.
fn triggers_see_the_offset_of_each_season(database: &Database) {
    database.sql(
        "CREATE TABLE t (id INT PRIMARY KEY, at TIMESTAMP NULL, name TEXT, seen CHAR(5));
         CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW SET NEW.seen = DATE_FORMAT(NEW.at, '%H:%i')",
    );
    let name = "(';@levada_utc_offset";
    let times =
        [(1_720_000_000, "11:46"), (1_729_990_200, "02:50"), (1_729_991_400, "02:10"), (1_735_000_000, "01:26")];
    let row = |(id, (seconds, _)): (i32, (i64, &str))| {
        let at = named("at", logical::TIMESTAMP, SchemaType::Int64, Value::Int64(seconds * 1000));
        record(id.into(), &[int("id", id)], &[at, text("name", name)])
    };
    database.try_sink(&UPSERT).unwrap().put(&(0..).zip(times).map(row).collect::<Vec<_>>()).unwrap();
    let expected = times.map(|(seconds, seen)| format!("{seconds}|{seen}|{name}"));
    assert_eq!(database.sql("SELECT UNIX_TIMESTAMP(at), seen, name FROM t ORDER BY id"), expected);
}

fn a_skipped_or_repeated_local_hour_loses_no_rows(database: &Database) {
    set_zone(database, "+05:00");
    database.sql("CREATE TABLE t (id INT, at DATETIME NOT NULL)");
    let (offsets, now) = (Offsets::default(), database.sql("SELECT UNIX_TIMESTAMP()")[0].parse::<i64>().unwrap());
    // The delay sets the clock to 02:40 before it is turned back, and then to 02:40 after that.
    for (clock, rows, expected) in [
        (1_729_989_600, "(1, '2024-03-31 02:30:00')", &[1][..]),
        (1_729_989_600, "(2, '2024-03-31 03:10:00'), (4, '2024-10-27 02:30:00')", &[2]),
        (1_729_993_200, "(3, '2024-10-27 02:10:00')", &[3, 4]),
    ] {
        database.sql(&format!("INSERT INTO t VALUES {rows}"));
        let delay = ((now - clock) * 1000).to_string();
        let keys = [KEYS[0], KEYS[1], ("db.timezone", "Europe/Berlin"), ("timestamp.delay.interval.ms", &delay)];
        let mut run = database.source(&keys, &offsets);
        assert_eq!(ids(&run.take(expected.len()).unwrap()), expected);
        run.expect_nothing();
        run.commit().unwrap();
        run.stop();
    }
}

fn defaults_of_a_target_use_the_clock_of_the_server(database: &Database) {
    set_zone(database, "-03:30");
    for more in ["", ", instant TIMESTAMP NULL", ", instant TIMESTAMP NOT NULL DEFAULT '2020-01-01 00:00:00'"] {
        database.sql(&format!(
            "DROP TABLE IF EXISTS t; CREATE TABLE t (id INT, at DATETIME DEFAULT CURRENT_TIMESTAMP{more})"
        ));
        database.try_sink(&[]).unwrap().put(&[record(0, &[], &[int("id", 1)])]).unwrap();
        assert_eq!(database.sql("SELECT TIMESTAMPDIFF(MINUTE, at, UTC_TIMESTAMP()) DIV 30 FROM t"), ["7"]);
    }
}
