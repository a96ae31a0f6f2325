//! Tables: foreign-key joins, windowed keys, global tables.

use super::ms;
use levada_streams::{
    BoxError, BufferConfig, Json, KTable, Processor, ProcessorContext, Record, StreamsBuilder, Suppressed, TimeWindows,
    TopologyTestDriver,
};
use std::collections::HashMap;

type Fields = Json<HashMap<String, f64>>;
type Orders = KTable<String, Fields>;

#[test]
fn foreign_key_joins_keep_rows_that_serialize_differently_each_time() {
    let rebuilt = |fields: &Fields| Json(fields.iter().map(|(name, value)| (name.clone(), value / 3.0)).collect());
    let lefts: [&dyn Fn(&Orders) -> Orders; 5] = [
        &Orders::clone,
        &|orders| orders.filter(|_, _| true),
        &|orders| orders.map_values(rebuilt),
        &|orders| orders.join(orders, move |left, _| rebuilt(left)),
        &|orders| orders.suppress(Suppressed::until_time_limit(ms(0), BufferConfig::unbounded())),
    ];
    for (case, left) in lefts.into_iter().enumerate() {
        let builder = StreamsBuilder::new();
        let (orders, customers) = (builder.table("orders", "o"), builder.table::<String, String>("customers", "c"));
        left(&orders).join_on(&customers, |_, _| "c".to_owned(), |_, name| name.clone(), "joined");
        let driver = TopologyTestDriver::new(builder.build().unwrap()).unwrap();
        let joined = |name: &str| {
            (0..20)
                .filter(|n| driver.store_value::<_, String>("joined", &n.to_string()).unwrap().as_deref() == Some(name))
                .count()
        };
        driver.input_topic::<String, String>("customers").pipe("c", "first", 0).unwrap();
        for n in 0..20 {
            let fields = (1..8).map(|field| (field.to_string(), f64::from(n) / f64::from(field) * 1.1)).collect();
            driver.input_topic::<String, Fields>("orders").pipe(n.to_string(), Json(fields), 1).unwrap();
        }
        assert_eq!(joined("first"), 20, "case {case}");
        driver.input_topic::<String, String>("customers").pipe("c", "second", 2).unwrap();
        assert_eq!(joined("second"), 20, "case {case}");
    }
}

#[test]
fn foreign_key_joins_follow_the_right_table_after_a_change_that_sends_no_update() {
    type Table = KTable<String, String>;
    type Left<'a> = &'a dyn Fn(&Table, &Table) -> Table;
    let held = || Suppressed::until_time_limit(ms(10), BufferConfig::unbounded());
    let lefts: [Left<'_>; 2] = [
        &|orders, notes| orders.left_join(&notes.filter(|_, note| note == "shown"), |order, _| order.clone()),
        &|_, notes| notes.map_values(|note| note.to_uppercase()).suppress(held()),
    ];
    for (case, left) in lefts.into_iter().enumerate() {
        let builder = StreamsBuilder::new();
        let [orders, notes, customers] = ["orders", "notes", "customers"].map(|name| builder.table(name, name));
        left(&orders, &notes).join_on(&customers, |_, _| "c".to_owned(), |_, name: &String| name.clone(), "joined");
        let driver = TopologyTestDriver::new(builder.build().unwrap()).unwrap();
        for (topic, key, value, time) in [
            ("customers", "c", "first", 0),
            ("notes", "k", "hidden", 1),
            ("orders", "k", "order", 2),
            ("notes", "other", "releases k from the buffer", 20),
            ("notes", "k", "hidden too", 21),
            ("customers", "c", "second", 22),
        ] {
            driver.input_topic::<String, String>(topic).pipe(key, value, time).unwrap();
        }
        let joined = driver.store_value::<_, String>("joined", &"k".to_owned()).unwrap();
        assert_eq!(joined.as_deref(), Some("second"), "case {case}");
    }
}

#[test]
fn windowed_keys_keep_their_end_through_buffers_and_repartition_topics() {
    let builder = StreamsBuilder::new();
    let counts =
        builder.stream::<String, i64>("in").group_by_key().windowed_by(TimeWindows::of_size_with_no_grace(ms(10)));
    let closed = || Suppressed::until_window_closes(BufferConfig::unbounded());
    let finals = counts.count("counts").suppress(closed()).suppress(closed()).to_stream();
    finals.repartition("moved").select_key(|key, _| key.to_string()).to("out");
    let driver = TopologyTestDriver::new(builder.build().unwrap()).unwrap();
    for time in [1, 11, 21] {
        driver.input_topic::<String, i64>("in").pipe("a", 0, time).unwrap();
    }
    let out = driver.output_topic::<String, i64>("out").read_all().unwrap();
    assert_eq!(out.iter().map(|record| &*record.key).collect::<Vec<_>>(), ["[a@0/10]"]);
    assert!(out[0].headers.is_empty());
}

/// Forwards the global table's value for each key; tries to write to the table for the key `write`.
struct LookUp;

impl Processor<String, String, String, String> for LookUp {
    fn process(
        &mut self,
        ctx: ProcessorContext<'_, String, String>,
        record: Record<'_, String, String>,
    ) -> Result<(), BoxError> {
        let names = ctx.key_value_store::<String, String>("names")?;
        assert_eq!(names.prefix_scan(record.key)?, names.range(record.key, record.key)?);
        assert_eq!(names.prefix_scan(record.key)?.len(), usize::from(record.key == "a"));
        if record.key == "write" {
            names.put(record.key, record.value, 0)?;
        }
        Ok(ctx.forward(record.with_value(&names.get(record.key)?.unwrap_or_default()))?)
    }
}

#[test]
fn a_processor_reads_a_global_table_and_cannot_write_to_it() {
    let builder = StreamsBuilder::new();
    builder.global_table::<String, String>("users", "names");
    builder.stream::<String, String>("in").process_values(|| LookUp, &["names"]).to("out");
    let topology = builder.build().unwrap();
    assert_eq!(topology.describe().matches("for global store").count(), 1);
    let driver = TopologyTestDriver::new(topology).unwrap();
    driver.input_topic::<String, String>("users").pipe("a", "Ada", 0).unwrap();
    let input = driver.input_topic::<String, String>("in");
    input.pipe("a", "", 1).unwrap();
    assert_eq!(driver.output_topic::<String, String>("out").read_key_values().unwrap(), [("a".into(), "Ada".into())]);
    let error = input.pipe("write", "", 2).unwrap_err().to_string();
    assert!(error.contains("read-only"), "{error}");
}

#[test]
fn a_session_without_a_gap_has_the_records_of_one_timestamp() {
    let builder = StreamsBuilder::new();
    let windows = levada_streams::SessionWindows::of_inactivity_gap_with_no_grace(ms(0));
    let counts = builder.stream::<String, i64>("in").group_by_key().windowed_by_session(windows).count("counts");
    counts.to_stream().select_key(|key, _| key.to_string()).to("out");
    let driver = TopologyTestDriver::new(builder.build().unwrap()).unwrap();
    for time in [5, 5, 6] {
        driver.input_topic::<String, i64>("in").pipe("a", 0, time).unwrap();
    }
    let out = driver.output_topic::<String, i64>("out").read_key_values().unwrap();
    assert_eq!(out, [("[a@5/5]".into(), 1), ("[a@5/5]".into(), 2), ("[a@6/6]".into(), 1)]);
}
