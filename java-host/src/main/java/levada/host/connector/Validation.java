package levada.host.connector;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import levada.host.json.Json;
import levada.host.plugin.Plugins;
import levada.host.rpc.Failure;
import org.apache.kafka.common.config.Config;
import org.apache.kafka.common.config.ConfigValue;
import org.apache.kafka.connect.connector.Connector;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Calls {@link Connector#validate} on an instance of its own. */
public final class Validation {
    private static final Logger LOG = LoggerFactory.getLogger(Validation.class);

    private Validation() {}

    /** The result of {@code validate}. A failure of the plugin itself becomes an error of {@code connector.class}. */
    public static Map<String, Object> run(Plugins plugins, String className, Map<String, String> config) {
        try {
            plugins.registerJdbcDrivers();
            Config result = plugins.create(className, Connector.class).validate(config);
            return describe(Objects.requireNonNull(result, className + ".validate returned null"));
        } catch (RuntimeException | LinkageError e) {
            // The node masks the response. Its log masks only the secrets of connectors that were started.
            LOG.warn("{} failed during validation with {}", className, e.getClass().getName());
            return Json.object("errors", List.of(Json.object("key", "connector.class", "message", Failure.of(e).getMessage())));
        }
    }

    private static Map<String, Object> describe(Config result) {
        List<Object> errors = new ArrayList<>();
        List<Object> values = new ArrayList<>();
        for (ConfigValue value : result.configValues()) {
            if (value == null) {
                continue;
            }
            for (String message : value.errorMessages()) {
                errors.add(Json.object("key", value.name(), "message", Objects.requireNonNullElse(message, "Invalid value")));
            }
            List<Object> recommended = Objects.requireNonNullElse(value.recommendedValues(), List.of());
            if (!recommended.isEmpty() || !value.visible()) {
                values.add(Json.object("key", value.name(), "visible", value.visible(),
                        "recommended", recommended.stream().map(Validation::text).toList()));
            }
        }
        return Json.object("errors", errors, "values", values);
    }

    private static String text(Object value) {
        return value instanceof Class<?> type ? type.getName() : String.valueOf(value);
    }
}
