//! The topologies of `java/Golden.java`, by the same names.

use levada_streams::{
    BufferConfig, CogroupedKStream, EmitStrategy, JoinWindows, KStream, KTable, Materialized, Serde, SessionWindows,
    SlidingWindows, StreamsBuilder, Suppressed, TimeWindows, Window, Windowed,
};
use std::time::Duration;

/// The value type of the results.
#[derive(Clone, Copy)]
pub(crate) enum Values {
    Text,
    Long,
}

use Values::{Long, Text as Words};

type Maybe = Option<String>;
type Case = (&'static str, Values, fn(&StreamsBuilder));

fn ms(n: u64) -> Duration {
    Duration::from_millis(n)
}

/// The last 20 characters.
fn tail(text: &str) -> String {
    text[text.len().saturating_sub(20)..].to_owned()
}

fn show(value: &Maybe) -> &str {
    value.as_deref().unwrap_or("null")
}

fn plus(a: impl AsRef<str>, b: impl AsRef<str>) -> String {
    tail(&format!("{}+{}", a.as_ref(), b.as_ref()))
}

fn minus(a: impl AsRef<str>, b: impl AsRef<str>) -> String {
    tail(&format!("{}-{}", a.as_ref(), b.as_ref()))
}

fn pair(a: &String, b: &String) -> String {
    format!("{a},{b}")
}

fn pair_left(a: &String, b: Option<&String>) -> String {
    format!("{a},{}", b.map_or("null", |b| b))
}

fn pair_outer(a: Option<&String>, b: Option<&String>) -> String {
    format!("{},{}", a.map_or("null", |a| a), b.map_or("null", |b| b))
}

fn first(value: &Maybe) -> Maybe {
    value.as_ref().map(|value| format!("f{}", &value[..1]))
}

fn first_of(value: &str) -> String {
    format!("f{}", &value[..1])
}

fn last_key(value: &str) -> String {
    format!("k{}", &value[value.len() - 1..])
}

fn last_key_unless(value: &str, digit: char) -> Maybe {
    (!value.ends_with(digit)).then(|| last_key(value))
}

fn a(builder: &StreamsBuilder) -> KStream<Maybe, Maybe> {
    builder.stream("a")
}

fn b(builder: &StreamsBuilder) -> KStream<Maybe, Maybe> {
    builder.stream("b")
}

fn table(builder: &StreamsBuilder, topic: &str) -> KTable<String, String> {
    builder.table(topic, auto())
}

fn versioned(builder: &StreamsBuilder, topic: &str, history: u64) -> KTable<String, String> {
    builder.table(topic, Materialized::named(&format!("{topic}-versions")).with_history(ms(history)))
}

fn cogrouped(builder: &StreamsBuilder) -> CogroupedKStream<String, String> {
    let cogrouped = a(builder).group_by_key().cogroup(|_, v, agg: String| plus(agg, show(v)));
    cogrouped.cogroup(&b(builder).group_by_key(), |_, v, agg| minus(agg, show(v)))
}

fn auto() -> Materialized {
    Materialized::default()
}

fn kept() -> Materialized {
    Materialized::named("kept").with_retention(Duration::from_secs(86_400))
}

fn out<K: Serde, V: Serde>(table: &KTable<K, V>) {
    table.to_stream().to("out");
}

/// Writes each key with the start and end of its window, as the operators returned them.
fn out_windows<W: Window, V: Serde>(table: &KTable<Windowed<String, W>, V>) {
    table.to_stream().select_key(|key, _| key.to_string()).to("out");
}

fn windows() -> JoinWindows {
    JoinWindows::of_time_difference_and_grace(ms(15), ms(10))
}

fn skewed() -> JoinWindows {
    JoinWindows::of_time_difference_with_no_grace(ms(5)).after(ms(25))
}

pub(crate) const CASES: &[Case] = &[
    ("stateless", Words, |builder| {
        let a = a(builder);
        let longer = a.filter(|_, v| v.as_ref().is_some_and(|v| v.len() > 1));
        longer.map_values(|v| format!("{}!", show(v))).to("out");
        let doubled =
            |v: &Maybe| v.as_ref().map_or_else(|| vec!["none".to_owned()], |v| vec![v.clone(), format!("{v}{v}")]);
        a.filter_not(|k, _| k.is_none()).flat_map_values(doubled).to("out");
        a.map(|k, v| (v.clone(), k.clone())).merge(&b(builder)).to("out");
        a.flat_map(|k, v| [(k.clone(), v.clone()), (v.clone(), k.clone())])
            .select_key(|k, v| format!("{}/{}", show(k), show(v)))
            .to("out");
    }),
    ("branch", Words, |builder| {
        let mut split = a(builder).split();
        let one = split.branch(|k, _| k.as_deref() == Some("k1"));
        let two = split.branch(|_, v| v.is_none());
        let rest = split.default_branch();
        one.map_values(|v| format!("1:{}", show(v))).to("out");
        two.map_values(|v| format!("2:{}", show(v))).to("out");
        rest.map_values(|v| format!("0:{}", show(v))).to("out");
    }),
    ("count", Long, |builder| out(&a(builder).group_by_key().count(auto()))),
    ("reduce", Words, |builder| out(&a(builder).group_by_key().reduce(|a, b| plus(a, b), auto()))),
    ("aggregate", Words, |builder| {
        let step = |_: &String, v: &Maybe, agg: String| (!show(v).ends_with('7')).then(|| plus(agg, show(v)));
        out(&a(builder).group_by_key().aggregate(String::new, step, auto()));
    }),
    ("rekeyed", Words, |builder| {
        let grouped = a(builder).group_by(|_, v| first(v));
        out(&grouped.aggregate(String::new, |_, v, agg| plus(agg, show(v)), auto()));
    }),
    ("cogroup", Words, |builder| out(&cogrouped(builder).aggregate(String::new, auto()))),
    ("cogroup_tumbling", Words, |builder| {
        let windows = TimeWindows::of_size_and_grace(ms(30), ms(10));
        out_windows(&cogrouped(builder).windowed_by(windows).aggregate(String::new, auto()));
    }),
    ("cogroup_sliding", Words, |builder| {
        let windows = SlidingWindows::of_time_difference_and_grace(ms(20), ms(30));
        out_windows(&cogrouped(builder).windowed_by_sliding(windows).aggregate(String::new, auto()));
    }),
    ("cogroup_session", Words, |builder| {
        let windows = SessionWindows::of_inactivity_gap_and_grace(ms(12), ms(20));
        let merge = |_: &String, x: String, y: String| tail(&format!("{x}|{y}"));
        out_windows(&cogrouped(builder).windowed_by_session(windows).aggregate(String::new, merge, auto()));
    }),
    ("repartition", Long, |builder| {
        let stream = a(builder).select_key(|_, v| first(v)).repartition(levada_streams::Repartitioned::default());
        out(&stream.group_by_key().count(auto()));
    }),
    ("named", Words, |builder| {
        let valued = a(builder).named("valued").filter(|_, v| v.is_some());
        let loud = valued.named("loud").map_values(|v| v.as_ref().map(|v| format!("{v}!")));
        let turned = loud.named("turned").select_key(|_, v| first(v));
        out(&turned.named("grouped").group_by_key().reduce(|a, b| plus(a, b), "sums"));
        loud.named("merged").merge(&b(builder)).named("seen").peek(|_, _| {}).to("out");
    }),
    ("totable", Words, |builder| out(&a(builder).to_table(auto()).map_values(|v| format!("{v}!")))),
    ("totable_rekeyed", Words, |builder| out(&a(builder).select_key(|_, v| first(v)).to_table(auto()))),
    ("tumbling", Long, |builder| {
        let windows = TimeWindows::of_size_and_grace(ms(30), ms(10));
        out_windows(&a(builder).group_by_key().windowed_by(windows).count(auto()));
    }),
    ("hopping", Words, |builder| {
        let windows = TimeWindows::of_size_and_grace(ms(30), ms(20)).advance_by(ms(13));
        let windowed = a(builder).group_by_key().windowed_by(windows);
        out_windows(&windowed.aggregate(String::new, |_, v, agg| plus(agg, show(v)), auto()));
    }),
    ("sliding", Words, |builder| {
        let windows = SlidingWindows::of_time_difference_and_grace(ms(20), ms(30));
        let windowed = a(builder).group_by_key().windowed_by_sliding(windows);
        out_windows(&windowed.aggregate(String::new, |_, v, agg| plus(agg, show(v)), auto()));
    }),
    ("sliding_reduce", Words, |builder| {
        let windows = SlidingWindows::of_time_difference_with_no_grace(ms(50));
        out_windows(&a(builder).group_by_key().windowed_by_sliding(windows).reduce(|a, b| plus(a, b), auto()));
    }),
    ("session", Words, |builder| {
        let windows = SessionWindows::of_inactivity_gap_and_grace(ms(12), ms(20));
        let windowed = a(builder).group_by_key().windowed_by_session(windows);
        let merge = |_: &String, x: String, y: String| tail(&format!("{x}|{y}"));
        out_windows(&windowed.aggregate(String::new, |_, v, agg| plus(agg, show(v)), merge, auto()));
    }),
    ("session_count", Long, |builder| {
        let windows = SessionWindows::of_inactivity_gap_with_no_grace(ms(9));
        out_windows(&a(builder).group_by_key().windowed_by_session(windows).count(auto()));
    }),
    ("session_no_gap", Long, |builder| {
        let windows = SessionWindows::of_inactivity_gap_and_grace(ms(0), ms(20));
        out_windows(&a(builder).group_by_key().windowed_by_session(windows).count(auto()));
    }),
    ("close_tumbling", Long, |builder| {
        let windowed = a(builder).group_by_key().windowed_by(TimeWindows::of_size_and_grace(ms(30), ms(10)));
        out_windows(&windowed.emit_strategy(EmitStrategy::OnWindowClose).count(kept()));
    }),
    ("close_hopping", Long, |builder| {
        let windows = TimeWindows::of_size_with_no_grace(ms(30)).advance_by(ms(11));
        let windowed = a(builder).group_by_key().windowed_by(windows);
        out_windows(&windowed.emit_strategy(EmitStrategy::OnWindowClose).count(kept()));
    }),
    ("close_sliding", Words, |builder| {
        let windows = SlidingWindows::of_time_difference_and_grace(ms(20), ms(15));
        let windowed = a(builder).group_by_key().windowed_by_sliding(windows);
        let windowed = windowed.emit_strategy(EmitStrategy::OnWindowClose);
        out_windows(&windowed.aggregate(String::new, |_, v, agg| plus(agg, show(v)), kept()));
    }),
    ("close_session", Long, |builder| {
        let windows = SessionWindows::of_inactivity_gap_and_grace(ms(12), ms(5));
        let windowed = a(builder).group_by_key().windowed_by_session(windows);
        out_windows(&windowed.emit_strategy(EmitStrategy::OnWindowClose).count(auto()));
    }),
    ("suppress_tumbling", Long, |builder| {
        let windowed = a(builder).group_by_key().windowed_by(TimeWindows::of_size_and_grace(ms(30), ms(10)));
        out_windows(&windowed.count(auto()).suppress(Suppressed::until_window_closes(BufferConfig::unbounded())));
    }),
    ("suppress_session", Long, |builder| {
        let windows = SessionWindows::of_inactivity_gap_and_grace(ms(12), ms(5));
        let counts = a(builder).group_by_key().windowed_by_session(windows).count(auto());
        out_windows(&counts.suppress(Suppressed::until_window_closes(BufferConfig::unbounded())));
    }),
    ("suppress_twice", Long, |builder| {
        let windowed = a(builder).group_by_key().windowed_by(TimeWindows::of_size_and_grace(ms(30), ms(10)));
        let limited = windowed.count(auto()).suppress(Suppressed::until_time_limit(ms(5), BufferConfig::unbounded()));
        out_windows(&limited.suppress(Suppressed::until_window_closes(BufferConfig::unbounded())));
    }),
    ("suppress_limit", Words, |builder| {
        out(&table(builder, "a").suppress(Suppressed::until_time_limit(ms(40), BufferConfig::max_records(3))));
    }),
    ("suppress_count", Words, |builder| {
        let held = table(builder, "a").suppress(Suppressed::until_time_limit(ms(40), BufferConfig::max_records(2)));
        let grouped = held.group_by(|_, v| (first_of(v), v.clone()));
        out(&grouped.aggregate(String::new, |_, v, agg| plus(agg, v), |_, v, agg| minus(agg, v), auto()));
    }),
    ("join", Words, |builder| a(builder).join(&b(builder), pair, windows()).to("out")),
    ("join_left", Words, |builder| a(builder).left_join(&b(builder), pair_left, windows()).to("out")),
    ("join_outer", Words, |builder| a(builder).outer_join(&b(builder), pair_outer, windows()).to("out")),
    ("join_left_skewed", Words, |builder| a(builder).left_join(&b(builder), pair_left, skewed()).to("out")),
    ("join_outer_skewed", Words, |builder| a(builder).outer_join(&b(builder), pair_outer, skewed()).to("out")),
    ("join_rekeyed", Words, |builder| {
        let left = a(builder).select_key(|_, v| first(v));
        left.left_join(&b(builder).select_key(|_, v| first(v)), pair_left, windows()).to("out");
    }),
    ("join_self", Words, |builder| {
        let a = a(builder);
        a.join(&a, pair, windows()).to("out");
    }),
    ("stream_table", Words, |builder| a(builder).join_table(&table(builder, "b"), pair).to("out")),
    ("stream_table_left", Words, |builder| {
        let a = a(builder);
        a.left_join_table(&table(builder, "b").map_values(|v| format!("{v}!")), pair_left).to("out");
    }),
    ("stream_table_rekeyed", Words, |builder| {
        let a = a(builder).select_key(|_, v| v.as_deref().map(last_key));
        a.left_join_table(&table(builder, "b"), pair_left).to("out");
    }),
    ("stream_global", Words, |builder| {
        let a = a(builder);
        a.join_global(&builder.global_table("b", auto()), |_, v| Some(last_key(v)), pair).to("out");
    }),
    ("stream_global_left", Words, |builder| {
        let a = a(builder);
        a.left_join_global(&builder.global_table("b", auto()), |_, v| last_key_unless(v, '1'), pair_left).to("out");
    }),
    ("versioned", Words, |builder| out(&versioned(builder, "a", 60))),
    ("versioned_filter", Words, |builder| out(&versioned(builder, "a", 60).filter(|_, v| v.ends_with('1')))),
    ("versioned_stream", Words, |builder| {
        a(builder).join_table(&versioned(builder, "b", 60), pair).to("out");
    }),
    ("versioned_stream_left", Words, |builder| {
        let a = a(builder);
        a.left_join_table(&versioned(builder, "b", 20).map_values(|v| format!("{v}!")), pair_left).to("out");
    }),
    ("versioned_grace", Words, |builder| {
        let a = a(builder).named("j").with_grace_period(ms(15));
        a.join_table(&versioned(builder, "b", 60), pair).to("out");
    }),
    ("versioned_grace_left", Words, |builder| {
        let a = a(builder).filter(|k, _| k.is_some()).named("j").with_grace_period(ms(25));
        a.left_join_table(&versioned(builder, "b", 60), pair_left).to("out");
    }),
    ("versioned_join", Words, |builder| {
        out(&versioned(builder, "a", 60).left_join(&versioned(builder, "b", 200), pair_left));
    }),
    ("versioned_group", Words, |builder| {
        let longer = versioned(builder, "a", 60).filter(|_, v| v.len() > 1);
        let grouped = longer.group_by(|_, v| (first_of(v), v.clone()));
        out(&grouped.aggregate(String::new, |_, v, agg| plus(agg, v), |_, v, agg| minus(agg, v), auto()));
    }),
    ("versioned_foreign_key", Words, |builder| {
        let (a, b) = (versioned(builder, "a", 60), versioned(builder, "b", 60));
        out(&a.join_on(&b, |_, v| last_key_unless(v, '0'), pair, auto()));
    }),
    ("table_filter", Words, |builder| out(&table(builder, "a").filter(|_, v| v.len() > 2))),
    ("table_join", Words, |builder| out(&table(builder, "a").join(&table(builder, "b"), pair))),
    ("table_join_left", Words, |builder| out(&table(builder, "a").left_join(&table(builder, "b"), pair_left))),
    ("table_join_outer", Words, |builder| out(&table(builder, "a").outer_join(&table(builder, "b"), pair_outer))),
    ("table_join_chain", Words, |builder| {
        let (a, right) = (table(builder, "a"), table(builder, "b"));
        let joined = a.filter(|_, v| !v.ends_with('3')).join(&right, pair);
        out(&joined.left_join(&a.map_values(|v| format!("m{v}")), pair_left).filter(|_, v| !v.ends_with('5')));
    }),
    ("table_group", Words, |builder| {
        let grouped = table(builder, "a").group_by(|_, v| (first_of(v), v.clone()));
        let take = |_: &String, v: &String, agg: String| (!v.ends_with('1')).then(|| minus(agg, v));
        out(&grouped.aggregate(String::new, |_, v, agg| plus(agg, v), take, auto()));
    }),
    ("table_group_filter", Long, |builder| {
        let longer = table(builder, "a").filter(|_, v| v.len() > 1);
        out(&longer.group_by(|_, v| (first_of(v), v.clone())).count(auto()));
    }),
    ("table_group_reduce", Words, |builder| {
        let grouped = table(builder, "a").group_by(|_, v| (first_of(v), v.clone()));
        out(&grouped.reduce(|a, b| plus(a, b), |a, b| minus(a, b), auto()));
    }),
    ("table_group_join", Words, |builder| {
        let joined = table(builder, "a").outer_join(&table(builder, "b"), pair_outer);
        let grouped = joined.group_by(|_, v| ("all".to_owned(), v.clone()));
        out(&grouped.aggregate(String::new, |_, v, agg| plus(agg, v), |_, v, agg| minus(agg, v), auto()));
    }),
    ("aggregate_group", Words, |builder| {
        let latest = a(builder).group_by_key().aggregate(|| "0".to_owned(), |_, v, _| show(v).to_owned(), auto());
        let grouped = latest.group_by(|_, v| (first_of(v), v.clone()));
        out(&grouped.aggregate(String::new, |_, v, agg| plus(agg, v), |_, v, agg| minus(agg, v), auto()));
    }),
    ("window_group", Words, |builder| {
        let windowed = a(builder).group_by_key().windowed_by(TimeWindows::of_size_and_grace(ms(50), ms(10)));
        let latest = windowed.aggregate(|| "0".to_owned(), |_, v, _| show(v).to_owned(), auto());
        let grouped = latest.group_by(|k, v| (k.key.clone(), v.clone()));
        out(&grouped.aggregate(String::new, |_, v, agg| plus(agg, v), |_, v, agg| minus(agg, v), auto()));
    }),
    ("foreign_key", Words, |builder| {
        out(&table(builder, "a").join_on(&table(builder, "b"), |_, v| last_key_unless(v, '0'), pair, auto()));
    }),
    ("foreign_key_left", Words, |builder| {
        out(&table(builder, "a").left_join_on(&table(builder, "b"), |_, v| last_key_unless(v, '0'), pair_left, auto()));
    }),
];
