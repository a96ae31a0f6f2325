package levada.host.plugin;

import java.util.List;
import java.util.Map;
import levada.host.json.Json;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.config.ConfigDef.ConfigKey;

/** A {@link ConfigDef} as the JSON of connector metadata. Validators are code, and run in {@code validate} instead. */
final class ConfigKeys {
    private ConfigKeys() {}

    static List<Map<String, Object>> describe(ConfigDef definition) {
        if (definition == null) {
            return List.of();
        }
        // Internal keys are hidden, except passwords: the node masks only the keys that it knows.
        return definition.configKeys().values().stream()
                .filter(key -> !key.name.isEmpty() && (!key.internalConfig || key.type == ConfigDef.Type.PASSWORD))
                .map(ConfigKeys::describe)
                .toList();
    }

    private static Map<String, Object> describe(ConfigKey key) {
        return Json.object(
                "name", key.name,
                "type", name(key.type),
                "required", !key.hasDefault(),
                "default", defaultOf(key),
                "importance", name(key.importance),
                "documentation", key.documentation,
                "group", key.group,
                "order_in_group", key.orderInGroup,
                "width", name(key.width),
                "display_name", key.displayName,
                "dependents", key.dependents);
    }

    private static String defaultOf(ConfigKey key) {
        return key.hasDefault() && key.type != ConfigDef.Type.PASSWORD ? ConfigDef.convertToString(key.defaultValue, key.type) : null;
    }

    private static String name(Enum<?> constant) {
        return constant == null ? null : constant.name();
    }
}
