import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.*;
import java.util.function.Consumer;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.common.utils.Bytes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.state.*;
import org.apache.kafka.streams.test.TestRecord;

/** Runs topologies on one seeded input and writes what comes out, for tests/it/golden.rs to compare. The topologies there have the same names. */
public class Golden {
  static final Map<String, Consumer<StreamsBuilder>> CASES = new LinkedHashMap<>();
  static final Serde<String> S = Serdes.String();
  static final Serde<Object> ANY = Serdes.serdeFrom((topic, value) -> value == null ? null : value.toString().getBytes(StandardCharsets.UTF_8),
      (topic, bytes) -> bytes == null ? null : new String(bytes, StandardCharsets.UTF_8));

  static Duration ms(long n) { return Duration.ofMillis(n); }
  /** Keeps results short: the last 20 characters. */
  static String tail(String text) { return text.substring(Math.max(0, text.length() - 20)); }
  static String plus(String a, String b) { return tail(a + "+" + b); }
  static String minus(String a, String b) { return tail(a + "-" + b); }
  static String pair(Object a, Object b) { return a + "," + b; }
  static String first(String value) { return value == null ? null : "f" + value.charAt(0); }

  @SuppressWarnings({"unchecked", "rawtypes"})
  static void out(KStream stream) { stream.to("out", Produced.with((Serde) ANY, (Serde) ANY)); }
  static void out(KTable<?, ?> table) { out(table.toStream()); }
  /** Writes each key with the start and end of its window: the binary format of a time window has no end. */
  static void outWindows(KTable<? extends Windowed<?>, ?> table) { out(table.toStream().selectKey((k, v) -> k.toString())); }
  static KStream<String, String> a(StreamsBuilder b) { return b.stream("a"); }
  static KStream<String, String> b(StreamsBuilder b) { return b.stream("b"); }
  static KTable<String, String> versioned(StreamsBuilder b, String topic, long history) {
    return b.table(topic, Materialized.<String, String>as(Stores.persistentVersionedKeyValueStore(topic + "-versions", ms(history))).withKeySerde(S).withValueSerde(S));
  }
  static <V> Materialized<String, V, WindowStore<Bytes, byte[]>> kept(Serde<V> serde) {
    return Materialized.<String, V, WindowStore<Bytes, byte[]>>as("kept").withKeySerde(S).withValueSerde(serde).withRetention(Duration.ofDays(1));
  }

  static {
    CASES.put("stateless", b -> {
      KStream<String, String> a = a(b);
      out(a.filter((k, v) -> v != null && v.length() > 1).mapValues(v -> v + "!"));
      out(a.filterNot((k, v) -> k == null).flatMapValues(v -> v == null ? List.of("none") : List.of(v, v + v)));
      out(a.map((k, v) -> KeyValue.pair(v, k)).merge(b(b)));
      out(a.flatMap((k, v) -> List.of(KeyValue.pair(k, v), KeyValue.pair(v, k))).selectKey((k, v) -> k + "/" + v));
    });
    CASES.put("branch", b -> {
      BranchedKStream<String, String> split = a(b).split();
      Map<String, KStream<String, String>> branches = split.branch((k, v) -> "k1".equals(k)).branch((k, v) -> v == null).defaultBranch();
      List<String> names = new ArrayList<>(new TreeSet<>(branches.keySet()));
      out(branches.get(names.get(1)).mapValues(v -> "1:" + v));
      out(branches.get(names.get(2)).mapValues(v -> "2:" + v));
      out(branches.get(names.get(0)).mapValues(v -> "0:" + v));
    });
    CASES.put("count", b -> out(a(b).groupByKey().count()));
    CASES.put("reduce", b -> out(a(b).groupByKey().reduce(Golden::plus)));
    CASES.put("aggregate", b -> out(a(b).groupByKey().aggregate(() -> "", (k, v, agg) -> v.endsWith("7") ? null : plus(agg, v), Materialized.with(S, S))));
    CASES.put("rekeyed", b -> out(a(b).groupBy((k, v) -> first(v)).aggregate(() -> "", (k, v, agg) -> plus(agg, v), Materialized.with(S, S))));
    CASES.put("cogroup", b -> out(a(b).groupByKey().<String>cogroup((k, v, agg) -> plus(agg, v)).cogroup(b(b).groupByKey(), (k, v, agg) -> minus(agg, v))
        .aggregate(() -> "", Materialized.with(S, S))));
    CASES.put("cogroup_tumbling", b -> outWindows(a(b).groupByKey().<String>cogroup((k, v, agg) -> plus(agg, String.valueOf(v))).cogroup(b(b).groupByKey(), (k, v, agg) -> minus(agg, String.valueOf(v)))
        .windowedBy(TimeWindows.ofSizeAndGrace(ms(30), ms(10))).aggregate(() -> "", Materialized.with(S, S))));
    CASES.put("cogroup_sliding", b -> outWindows(a(b).groupByKey().<String>cogroup((k, v, agg) -> plus(agg, v)).cogroup(b(b).groupByKey(), (k, v, agg) -> minus(agg, v))
        .windowedBy(SlidingWindows.ofTimeDifferenceAndGrace(ms(20), ms(30))).aggregate(() -> "", Materialized.with(S, S))));
    CASES.put("cogroup_session", b -> outWindows(a(b).groupByKey().<String>cogroup((k, v, agg) -> plus(agg, String.valueOf(v))).cogroup(b(b).groupByKey(), (k, v, agg) -> minus(agg, String.valueOf(v)))
        .windowedBy(SessionWindows.ofInactivityGapAndGrace(ms(12), ms(20))).aggregate(() -> "", (k, x, y) -> tail(x + "|" + y), Materialized.with(S, S))));
    CASES.put("repartition", b -> out(a(b).selectKey((k, v) -> first(v)).repartition().groupByKey().count()));
    CASES.put("named", b -> {
      KStream<String, String> a = a(b).filter((k, v) -> v != null, Named.as("valued")).mapValues(v -> v + "!", Named.as("loud"));
      out(a.selectKey((k, v) -> first(v), Named.as("turned")).groupByKey(Grouped.as("grouped")).reduce(Golden::plus, Materialized.as("sums")));
      out(a.merge(b(b), Named.as("merged")).peek((k, v) -> { }, Named.as("seen")));
    });
    CASES.put("totable", b -> out(a(b).toTable().mapValues(v -> v + "!")));
    CASES.put("totable_rekeyed", b -> out(a(b).selectKey((k, v) -> first(v)).toTable()));

    CASES.put("tumbling", b -> outWindows(a(b).groupByKey().windowedBy(TimeWindows.ofSizeAndGrace(ms(30), ms(10))).count()));
    CASES.put("hopping", b -> outWindows(a(b).groupByKey().windowedBy(TimeWindows.ofSizeAndGrace(ms(30), ms(20)).advanceBy(ms(13)))
        .aggregate(() -> "", (k, v, agg) -> plus(agg, String.valueOf(v)), Materialized.with(S, S))));
    CASES.put("sliding", b -> outWindows(a(b).groupByKey().windowedBy(SlidingWindows.ofTimeDifferenceAndGrace(ms(20), ms(30))).aggregate(() -> "", (k, v, agg) -> plus(agg, v), Materialized.with(S, S))));
    CASES.put("sliding_reduce", b -> outWindows(a(b).groupByKey().windowedBy(SlidingWindows.ofTimeDifferenceWithNoGrace(ms(50))).reduce(Golden::plus)));
    CASES.put("session", b -> outWindows(a(b).groupByKey().windowedBy(SessionWindows.ofInactivityGapAndGrace(ms(12), ms(20)))
        .aggregate(() -> "", (k, v, agg) -> plus(agg, String.valueOf(v)), (k, x, y) -> tail(x + "|" + y), Materialized.with(S, S))));
    CASES.put("session_count", b -> outWindows(a(b).groupByKey().windowedBy(SessionWindows.ofInactivityGapWithNoGrace(ms(9))).count()));
    CASES.put("session_no_gap", b -> outWindows(a(b).groupByKey().windowedBy(SessionWindows.ofInactivityGapAndGrace(ms(0), ms(20))).count()));

    CASES.put("close_tumbling", b -> outWindows(a(b).groupByKey().windowedBy(TimeWindows.ofSizeAndGrace(ms(30), ms(10)))
        .emitStrategy(EmitStrategy.onWindowClose()).count(kept(Serdes.Long()))));
    CASES.put("close_hopping", b -> outWindows(a(b).groupByKey().windowedBy(TimeWindows.ofSizeWithNoGrace(ms(30)).advanceBy(ms(11)))
        .emitStrategy(EmitStrategy.onWindowClose()).count(kept(Serdes.Long()))));
    CASES.put("close_sliding", b -> outWindows(a(b).groupByKey().windowedBy(SlidingWindows.ofTimeDifferenceAndGrace(ms(20), ms(15)))
        .emitStrategy(EmitStrategy.onWindowClose()).aggregate(() -> "", (k, v, agg) -> plus(agg, v), kept(S))));
    CASES.put("close_session", b -> outWindows(a(b).groupByKey().windowedBy(SessionWindows.ofInactivityGapAndGrace(ms(12), ms(5)))
        .emitStrategy(EmitStrategy.onWindowClose()).count()));

    CASES.put("suppress_tumbling", b -> outWindows(a(b).groupByKey(Grouped.with(S, S)).windowedBy(TimeWindows.ofSizeAndGrace(ms(30), ms(10))).count()
        .suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded()))));
    CASES.put("suppress_session", b -> outWindows(a(b).groupByKey(Grouped.with(S, S)).windowedBy(SessionWindows.ofInactivityGapAndGrace(ms(12), ms(5))).count()
        .suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded()))));
    CASES.put("suppress_twice", b -> outWindows(a(b).groupByKey(Grouped.with(S, S)).windowedBy(TimeWindows.ofSizeAndGrace(ms(30), ms(10))).count()
        .suppress(Suppressed.untilTimeLimit(ms(5), Suppressed.BufferConfig.unbounded())).suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded()))));
    CASES.put("suppress_limit", b -> out(b.table("a").suppress(Suppressed.untilTimeLimit(ms(40), Suppressed.BufferConfig.maxRecords(3)))));
    CASES.put("suppress_count", b -> out(b.<String, String>table("a").suppress(Suppressed.untilTimeLimit(ms(40), Suppressed.BufferConfig.maxRecords(2)))
        .groupBy((k, v) -> KeyValue.pair(first(v), v)).aggregate(() -> "", (k, v, agg) -> plus(agg, v), (k, v, agg) -> minus(agg, v), Materialized.with(S, S))));

    JoinWindows windows = JoinWindows.ofTimeDifferenceAndGrace(ms(15), ms(10));
    CASES.put("join", b -> out(a(b).join(b(b), Golden::pair, windows)));
    CASES.put("join_left", b -> out(a(b).leftJoin(b(b), Golden::pair, windows)));
    CASES.put("join_outer", b -> out(a(b).outerJoin(b(b), Golden::pair, windows)));
    JoinWindows skewed = JoinWindows.ofTimeDifferenceWithNoGrace(ms(5)).after(ms(25));
    CASES.put("join_left_skewed", b -> out(a(b).leftJoin(b(b), Golden::pair, skewed)));
    CASES.put("join_outer_skewed", b -> out(a(b).outerJoin(b(b), Golden::pair, skewed)));
    CASES.put("join_rekeyed", b -> out(a(b).selectKey((k, v) -> first(v)).leftJoin(b(b).selectKey((k, v) -> first(v)), Golden::pair, windows)));
    CASES.put("join_self", b -> { KStream<String, String> a = a(b); out(a.join(a, Golden::pair, windows)); });

    CASES.put("stream_table", b -> out(a(b).join(b.<String, String>table("b"), Golden::pair)));
    CASES.put("stream_table_left", b -> out(a(b).leftJoin(b.<String, String>table("b").mapValues(v -> v + "!"), Golden::pair)));
    CASES.put("stream_table_rekeyed", b -> out(a(b).selectKey((k, v) -> v == null ? null : "k" + v.charAt(v.length() - 1)).leftJoin(b.<String, String>table("b"), Golden::pair)));
    CASES.put("stream_global", b -> out(a(b).join(b.<String, String>globalTable("b"), (k, v) -> v == null ? null : "k" + v.charAt(v.length() - 1), Golden::pair)));
    CASES.put("stream_global_left", b -> out(a(b).leftJoin(b.<String, String>globalTable("b"), (k, v) -> v == null || v.endsWith("1") ? null : "k" + v.charAt(v.length() - 1), Golden::pair)));

    CASES.put("versioned", b -> out(versioned(b, "a", 60)));
    CASES.put("versioned_filter", b -> out(versioned(b, "a", 60).filter((k, v) -> v.endsWith("1"))));
    CASES.put("versioned_stream", b -> out(a(b).join(versioned(b, "b", 60), Golden::pair)));
    CASES.put("versioned_stream_left", b -> out(a(b).leftJoin(versioned(b, "b", 20).mapValues(v -> v + "!"), Golden::pair)));
    CASES.put("versioned_grace", b -> out(a(b).join(versioned(b, "b", 60), Golden::pair, Joined.with(S, S, S, "j", ms(15)))));
    CASES.put("versioned_grace_left", b -> out(a(b).filter((k, v) -> k != null).leftJoin(versioned(b, "b", 60), Golden::pair, Joined.with(S, S, S, "j", ms(25)))));
    CASES.put("versioned_join", b -> out(versioned(b, "a", 60).leftJoin(versioned(b, "b", 200), Golden::pair)));
    CASES.put("versioned_group", b -> out(versioned(b, "a", 60).filter((k, v) -> v.length() > 1).groupBy((k, v) -> KeyValue.pair(first(v), v))
        .aggregate(() -> "", (k, v, agg) -> plus(agg, v), (k, v, agg) -> minus(agg, v), Materialized.with(S, S))));
    CASES.put("versioned_foreign_key", b -> out(versioned(b, "a", 60).join(versioned(b, "b", 60), (String v) -> v.endsWith("0") ? null : "k" + v.charAt(v.length() - 1), Golden::pair)));

    CASES.put("table_filter", b -> out(b.<String, String>table("a").filter((k, v) -> v.length() > 2)));
    CASES.put("table_join", b -> out(b.<String, String>table("a").join(b.<String, String>table("b"), Golden::pair)));
    CASES.put("table_join_left", b -> out(b.<String, String>table("a").leftJoin(b.<String, String>table("b"), Golden::pair)));
    CASES.put("table_join_outer", b -> out(b.<String, String>table("a").outerJoin(b.<String, String>table("b"), Golden::pair)));
    CASES.put("table_join_chain", b -> {
      KTable<String, String> a = b.table("a"), right = b.table("b");
      out(a.filter((k, v) -> !v.endsWith("3")).join(right, Golden::pair).leftJoin(a.mapValues(v -> "m" + v), Golden::pair).filter((k, v) -> !v.endsWith("5")));
    });
    CASES.put("table_group", b -> out(b.<String, String>table("a").groupBy((k, v) -> KeyValue.pair(first(v), v))
        .aggregate(() -> "", (k, v, agg) -> plus(agg, v), (k, v, agg) -> v.endsWith("1") ? null : minus(agg, v), Materialized.with(S, S))));
    CASES.put("table_group_filter", b -> out(b.<String, String>table("a").filter((k, v) -> v.length() > 1).groupBy((k, v) -> KeyValue.pair(first(v), v)).count()));
    CASES.put("table_group_reduce", b -> out(b.<String, String>table("a").groupBy((k, v) -> KeyValue.pair(first(v), v)).reduce(Golden::plus, Golden::minus)));
    CASES.put("table_group_join", b -> out(b.<String, String>table("a").outerJoin(b.<String, String>table("b"), Golden::pair).groupBy((k, v) -> KeyValue.pair("all", v))
        .aggregate(() -> "", (k, v, agg) -> plus(agg, v), (k, v, agg) -> minus(agg, v), Materialized.with(S, S))));
    CASES.put("aggregate_group", b -> out(a(b).groupByKey().aggregate(() -> "0", (k, v, agg) -> v, Materialized.with(S, S)).groupBy((k, v) -> KeyValue.pair(first(v), v))
        .aggregate(() -> "", (k, v, agg) -> plus(agg, v), (k, v, agg) -> minus(agg, v), Materialized.with(S, S))));
    CASES.put("window_group", b -> out(a(b).groupByKey().windowedBy(TimeWindows.ofSizeAndGrace(ms(50), ms(10))).aggregate(() -> "0", (k, v, agg) -> String.valueOf(v), Materialized.with(S, S))
        .groupBy((k, v) -> KeyValue.pair(k.key(), v)).aggregate(() -> "", (k, v, agg) -> plus(agg, v), (k, v, agg) -> minus(agg, v), Materialized.with(S, S))));

    CASES.put("foreign_key", b -> out(b.<String, String>table("a").join(b.<String, String>table("b"), (String v) -> v.endsWith("0") ? null : "k" + v.charAt(v.length() - 1), Golden::pair)));
    CASES.put("foreign_key_left", b -> out(b.<String, String>table("a").leftJoin(b.<String, String>table("b"), (String v) -> v.endsWith("0") ? null : "k" + v.charAt(v.length() - 1), Golden::pair)));
  }

  record Input(String topic, long time, String key, String value) {}

  static List<Input> inputs() {
    Random random = new Random(22);
    List<Input> inputs = new ArrayList<>();
    long now = 3;
    for (int n = 0; n < 300; n++) {
      now += random.nextInt(100) < 2 ? 90 : random.nextInt(9);
      long late = random.nextInt(100) < 25 ? random.nextInt(35) : random.nextInt(100) < 4 ? 150 : 0;
      String key = random.nextInt(100) < 5 ? null : "k" + random.nextInt(5);
      String value = random.nextInt(100) < 10 ? null : String.valueOf(n);
      inputs.add(new Input(random.nextInt(10) < 6 ? "a" : "b", Math.max(0, now - late), key, value));
    }
    return inputs;
  }

  static String text(byte[] bytes) { return bytes == null ? "~" : new String(bytes, StandardCharsets.UTF_8); }

  public static void main(String[] args) throws Exception {
    Path directory = Path.of(args[0]);
    Files.createDirectories(directory);
    List<Input> inputs = inputs();
    StringBuilder lines = new StringBuilder();
    for (Input input : inputs) lines.append(String.format("%s %d %s %s%n", input.topic, input.time, input.key == null ? "~" : input.key, input.value == null ? "~" : input.value));
    Files.writeString(directory.resolve("input.txt"), lines);
    for (Map.Entry<String, Consumer<StreamsBuilder>> one : CASES.entrySet()) {
      StreamsBuilder builder = new StreamsBuilder();
      one.getValue().accept(builder);
      Topology topology = builder.build();
      Properties config = new Properties();
      config.put(StreamsConfig.APPLICATION_ID_CONFIG, "golden");
      config.put(StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, "unused:1");
      config.put(StreamsConfig.STATESTORE_CACHE_MAX_BYTES_CONFIG, "0");
      config.put(StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
      config.put(StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
      config.put(StreamsConfig.STATE_DIR_CONFIG, Files.createTempDirectory("golden").toString());
      String description = topology.describe().toString();
      StringBuilder result = new StringBuilder(description).append("---\n");
      try (TopologyTestDriver driver = new TopologyTestDriver(topology, config, Instant.ofEpochMilli(0))) {
        Map<String, TestInputTopic<String, String>> topics = new HashMap<>();
        for (String topic : List.of("a", "b")) if (description.contains("(topics: [" + topic + "])")) topics.put(topic, driver.createInputTopic(topic, new StringSerializer(), new StringSerializer()));
        var out = driver.createOutputTopic("out", new ByteArrayDeserializer(), new ByteArrayDeserializer());
        for (int n = 0; n < inputs.size(); n++) {
          Input input = inputs.get(n);
          if (!topics.containsKey(input.topic)) continue;
          RecordHeaders headers = new RecordHeaders();
          headers.add("n", String.valueOf(n).getBytes(StandardCharsets.UTF_8));
          topics.get(input.topic).pipeInput(new TestRecord<>(input.key, input.value, headers, input.time));
          while (!out.isEmpty()) {
            TestRecord<byte[], byte[]> record = out.readRecord();
            var header = record.headers().lastHeader("n");
            result.append(String.format("%d %d %s %s %s%n", n, record.timestamp(), header == null ? "-" : text(header.value()), text(record.key()), text(record.value())));
          }
        }
      }
      Files.writeString(directory.resolve(one.getKey() + ".txt"), result);
      System.out.println(one.getKey() + " " + result.chars().filter(c -> c == '\n').count());
    }
  }
}
