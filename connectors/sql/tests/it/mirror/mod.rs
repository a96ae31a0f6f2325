//! `preset=mirror`.

mod feed;
mod scenarios;

use crate::{database::Database, records::debezium};
use feed::{Target, Topic};
use levada_connector_api::{Config, SinkConnector};
use levada_connector_kit::debezium::mirror::Reload;
use scenarios::*;

impl Target for Database {
    fn connector(&self) -> Box<dyn SinkConnector> {
        debezium()
    }

    fn keys(&self) -> Config {
        self.config(&[])
    }

    fn rows(&self, sql: &str) -> Vec<String> {
        self.sql(sql).iter().map(|row| row.replace("NULL", "")).collect()
    }
}

scenarios!(
    follows_columns_by_identity,
    changes_one_equal_row_without_a_key,
    reloads_out_of_sight,
    an_adopted_table_loses_no_column,
    a_key_keeps_dropped_columns,
    a_problem_stops_only_its_table,
    colliding_names_fail_a_task_without_other_tables,
    an_ordinary_sink_skips_announcements,
    a_change_survives_an_interruption_at_each_step,
);

#[test]
fn sqlite_names_a_blocking_view() {
    a_blocking_view_is_named(&Database::sqlite());
}

/// A trigger fails the nth write of the sink's state, which leaves the database as a crash at that point would.
fn a_change_survives_an_interruption_at_each_step(database: &Database) {
    for writes in 0.. {
        database.sql("DROP TABLE IF EXISTS i; DROP TABLE IF EXISTS i2; DROP TABLE IF EXISTS connect_offsets");
        database.sql("DROP TABLE IF EXISTS levada_tables; DROP TABLE IF EXISTS budget");
        let mut topic = Topic::new("i", "1 id integer key, 2 a text, 3 b text, 4 c text, 5 n text");
        let mut sink = database.mirror(&[&topic], &[]);
        topic.insert(&["1|a|b|c|5"]).write(&mut sink);
        let fail = if database.is_sqlite() {
            "SELECT RAISE(ABORT, 'crash') FROM budget WHERE n < 0"
        } else {
            "IF (SELECT n FROM budget) < 0 THEN SIGNAL SQLSTATE '45000'; END IF"
        };
        database.sql(&format!(
            "CREATE TABLE budget (n INT); INSERT INTO budget VALUES ({writes}); CREATE TRIGGER crash BEFORE UPDATE ON levada_tables \
             FOR EACH ROW BEGIN UPDATE budget SET n = n - 1; {fail}; END"
        ));
        topic.description.name = "i2".into();
        topic.alter("1 id integer key, 2 b text, 3 a text, 5 n integer, 6 c text");
        let before_reload = topic.records.len();
        topic.reload("1 id integer, 2 a text key, 3 b text, 5 n integer", &["1|x|y|6"]).end(Reload::End);
        topic.deliver(&mut sink).unwrap();
        let was_interrupted = !sink.context.problems().is_empty();
        sink.stop();

        database.sql("DROP TRIGGER crash");
        let mut sink = database.mirror(&[&topic], &[]);
        sink.put(&topic.records[..before_reload]).unwrap();
        if database.sql("SELECT n FROM i2") == ["5"] && writes < 5 {
            assert_eq!(database.rows("SELECT id, a, b, c FROM i2"), ["1|b|a|"], "after {writes} writes");
        }
        topic.write(&mut sink);
        topic.event("u", "", "2|x|z|7").write(&mut sink);
        assert_eq!(database.rows("SELECT id, a, b, n FROM i2"), ["2|x|z|7"], "after {writes} writes");
        if !was_interrupted {
            assert!(writes > 2);
            return;
        }
    }
}
