package levada.host.stage;

import java.util.Map;
import java.util.function.UnaryOperator;
import levada.host.plugin.Kind;
import levada.host.plugin.Plugins;
import levada.host.telemetry.Gauges;
import org.apache.kafka.common.metrics.Monitorable;
import org.apache.kafka.connect.connector.ConnectRecord;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.storage.Converter;
import org.apache.kafka.connect.storage.HeaderConverter;
import org.apache.kafka.connect.transforms.Transformation;
import org.apache.kafka.connect.transforms.predicates.Predicate;

/** A configured plugin as a function of one record. Null drops the record; a predicate returns the record for true. */
record Stage(AutoCloseable plugin, UnaryOperator<ConnectRecord<?>> function) {
    static Stage create(Plugins plugins, Kind kind, String className, Map<String, String> config, boolean isKey) {
        plugins.registerJdbcDrivers();
        Stage stage = configure(plugins, kind, className, config, isKey);
        if (stage.plugin() instanceof Monitorable monitorable) {
            monitorable.withPluginMetrics(Gauges.unreported().pluginMetrics());
        }
        return stage;
    }

    // A plugin's record type is erased, and the same class serves sources and sinks.
    @SuppressWarnings({"rawtypes", "unchecked"})
    private static Stage configure(Plugins plugins, Kind kind, String className, Map<String, String> config, boolean isKey) {
        switch (kind) {
            case TRANSFORMATION -> {
                Transformation transformation = plugins.create(className, Transformation.class);
                transformation.configure(config);
                return new Stage(transformation, record -> keepOrigin(record, transformation.apply(record)));
            }
            case PREDICATE -> {
                Predicate predicate = plugins.create(className, Predicate.class);
                predicate.configure(config);
                return new Stage(predicate, record -> predicate.test(record) ? record : null);
            }
            case CONVERTER -> {
                Converter converter = plugins.create(className, Converter.class);
                converter.configure(config, isKey);
                return new Stage(converter, record -> Conversions.convert(converter, record));
            }
            case HEADER_CONVERTER -> {
                HeaderConverter converter = plugins.create(className, HeaderConverter.class);
                config.put("converter.type", "header");
                converter.configure(config);
                return new Stage(converter, record -> Conversions.convertHeaders(converter, record));
            }
            default -> throw new IllegalArgumentException(kind + " is not a stage");
        }
    }

    /** A transformation that constructs a sink record itself loses the original topic and offset. */
    private static ConnectRecord<?> keepOrigin(ConnectRecord<?> input, ConnectRecord<?> result) {
        if (result == null || !(input instanceof SinkRecord)) {
            return result;
        }
        Integer partition = result.kafkaPartition() != null ? result.kafkaPartition() : input.kafkaPartition();
        return input.newRecord(result.topic(), partition, result.keySchema(), result.key(), result.valueSchema(),
                result.value(), result.timestamp(), result.headers());
    }
}
