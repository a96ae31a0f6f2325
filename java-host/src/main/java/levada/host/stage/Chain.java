package levada.host.stage;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;
import levada.host.batch.BadValue;
import levada.host.json.JsonValue;
import levada.host.plugin.Kind;
import levada.host.plugin.PluginPath;
import levada.host.plugin.Plugins;
import levada.host.rpc.Failure;
import org.apache.kafka.connect.connector.ConnectRecord;
import org.apache.kafka.connect.errors.RetriableException;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** The converters and transforms that a task runs itself, so that their values stay Java objects. Not thread-safe. */
public final class Chain {
    private static final Logger LOG = LoggerFactory.getLogger(Chain.class);

    /** @param stage Kafka Connect's name of the stage */
    private record Step(String stage, String className, UnaryOperator<ConnectRecord<?>> function) {}

    /** A stage whose calls get the context class loader of its plugin. */
    private record Instance(Stage stage, ClassLoader loader) implements UnaryOperator<ConnectRecord<?>> {
        @Override
        public ConnectRecord<?> apply(ConnectRecord<?> record) {
            return within(loader, () -> stage.function().apply(record));
        }
    }

    private final PluginPath pluginPath;
    private final JsonValue stages;
    private final List<Step> steps = new ArrayList<>();
    private final List<Instance> instances = new ArrayList<>();

    /** @param stages the parameter of the request {@code task} */
    public Chain(PluginPath pluginPath, JsonValue stages) {
        this.pluginPath = pluginPath;
        this.stages = stages;
    }

    /** Whether the node understands the markers of a source batch. The nodes of earlier releases send no stages, and do not. */
    public boolean allowsMarkers() {
        return !stages.isNull();
    }

    /** Whether Kafka Connect would reject a record with a bad value in this part. Header converters accept some, such as dates. */
    public boolean isStrictAbout(BadValue.Part part) {
        return switch (part) {
            case KEY -> stages.get("strict_key_converter").isTrue();
            case VALUE -> stages.get("strict_converter").isTrue();
            case HEADER -> false;
        };
    }

    public boolean isEmpty() {
        return steps.isEmpty();
    }

    /** Creates the stages. Keys and values are converted while the headers are serialized. */
    public void openForSource() {
        addTransforms();
        addHeaderConverter();
        addConverters();
    }

    public void openForSink() {
        addConverters();
        addHeaderConverter();
        addTransforms();
    }

    public Run begin(List<? extends ConnectRecord<?>> records) {
        return new Run(records);
    }

    public void close() {
        for (Instance instance : instances) {
            within(instance.loader(), () -> {
                try {
                    instance.stage().plugin().close();
                } catch (Exception e) {
                    LOG.warn("{} failed to close", instance.stage().plugin().getClass().getName(), e);
                }
                return null;
            });
        }
        instances.clear();
    }

    private void addTransforms() {
        for (JsonValue link : stages.get("transforms").items()) {
            Instance transform = create(Kind.TRANSFORMATION, link.get("transform"), false);
            Instance predicate = link.get("predicate").isNull() ? null : create(Kind.PREDICATE, link.get("predicate"), false);
            boolean negate = link.get("negate").isTrue();
            add("TRANSFORMATION", link.get("transform"),
                    record -> predicate == null || (predicate.apply(record) != null) != negate ? transform.apply(record) : record);
        }
    }

    private void addHeaderConverter() {
        JsonValue spec = stages.get("header_converter");
        if (!spec.isNull()) {
            Instance converter = create(Kind.HEADER_CONVERTER, spec, false);
            add("HEADER_CONVERTER", spec, record -> record.headers().isEmpty() ? record : Conversions.ofHeaders(record, converter));
        }
    }

    private void addConverters() {
        for (boolean isKey : new boolean[] {true, false}) {
            JsonValue spec = stages.get(isKey ? "key_converter" : "value_converter");
            if (!spec.isNull()) {
                Instance converter = create(Kind.CONVERTER, spec, isKey);
                add(isKey ? "KEY_CONVERTER" : "VALUE_CONVERTER", spec, record -> Conversions.ofPart(record, isKey, converter));
            }
        }
    }

    private void add(String stage, JsonValue spec, UnaryOperator<ConnectRecord<?>> function) {
        steps.add(new Step(stage, spec.get("class").text(), function));
    }

    private Instance create(Kind kind, JsonValue spec, boolean isKey) {
        Plugins plugins = pluginPath.at(spec.get("location").textOr(null));
        Stage stage = within(plugins.loader(),
                () -> Stage.create(plugins, kind, spec.get("class").text(), spec.get("config").strings(), isKey));
        Instance instance = new Instance(stage, plugins.loader());
        instances.add(instance);
        return instance;
    }

    private static <T> T within(ClassLoader loader, Supplier<T> call) {
        Thread thread = Thread.currentThread();
        ClassLoader previous = thread.getContextClassLoader();
        thread.setContextClassLoader(loader);
        try {
            return call.get();
        } finally {
            thread.setContextClassLoader(previous);
        }
    }

    /** The way of one batch through the chain. Each stage sees a record once, unless it asks for a retry. */
    public final class Run {
        private final List<? extends ConnectRecord<?>> records;
        private final List<Outcome> outcomes = new ArrayList<>();
        /** The next record as far as it has come, and its next step. */
        private ConnectRecord<?> current;
        private int position;
        /** When that step first failed; or null. */
        private Long failingSinceNs;

        private Run(List<? extends ConnectRecord<?>> records) {
            this.records = records;
        }

        /**
         * The outcome of each record.
         *
         * @throws RetriableException within {@code errors.retry.timeout}; the next call continues at the same step
         */
        public List<Outcome> finish() {
            while (outcomes.size() < records.size()) {
                if (position == 0) {
                    current = records.get(outcomes.size());
                }
                outcomes.add(finishRecord());
                position = 0;
                failingSinceNs = null;
            }
            return outcomes;
        }

        private Outcome finishRecord() {
            for (; position < steps.size() && current != null; position++) {
                Step step = steps.get(position);
                try {
                    current = step.function().apply(current);
                    failingSinceNs = null;
                } catch (Exception e) {
                    if (e instanceof RetriableException retriable && mayRetry()) {
                        throw retriable;
                    }
                    Failure.Kind kind = e instanceof RetriableException ? Failure.Kind.RETRIABLE : Failure.Kind.DATA;
                    return new Outcome(null, new Outcome.Rejection(step.stage(), step.className(), Failure.of(kind, e)));
                }
            }
            return new Outcome(current, null);
        }

        private boolean mayRetry() {
            if (failingSinceNs == null) {
                failingSinceNs = System.nanoTime();
            }
            long timeoutMs = stages.get("retry_timeout_ms").longValueOr(0);
            return timeoutMs < 0 || TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - failingSinceNs) < timeoutMs;
        }
    }
}
