package levada.host.json;

import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.connect.errors.DataException;

/** A parsed JSON value with checked accessors. A missing member is null. */
public record JsonValue(Object value) {
    public boolean isNull() {
        return value == null;
    }

    public JsonValue get(String name) {
        return new JsonValue(value == null ? null : as(Map.class).get(name));
    }

    /** Null has no items. */
    public List<JsonValue> items() {
        List<?> items = value == null ? List.of() : as(List.class);
        return items.stream().map(JsonValue::new).toList();
    }

    public String text() {
        return as(String.class);
    }

    public String textOr(String fallback) {
        return value == null ? fallback : text();
    }

    public long longValue() {
        return as(Long.class);
    }

    public long longValueOr(long fallback) {
        return value == null ? fallback : longValue();
    }

    public int intValue() {
        return Math.toIntExact(longValue());
    }

    public boolean isTrue() {
        return Boolean.TRUE.equals(value);
    }

    /** A mutable copy of an object; null for null. */
    public Map<String, Object> object() {
        if (value == null) {
            return null;
        }
        Map<?, ?> members = as(Map.class);
        Map<String, Object> object = new LinkedHashMap<>();
        members.forEach((name, member) -> object.put((String) name, member));
        return object;
    }

    /** A mutable copy of an object of strings, such as a configuration. */
    public Map<String, String> strings() {
        Map<?, ?> members = as(Map.class);
        Map<String, String> strings = new LinkedHashMap<>();
        members.forEach((name, member) -> strings.put((String) name, new JsonValue(member).textOr(null)));
        return strings;
    }

    private <T> T as(Class<T> type) {
        if (!type.isInstance(value)) {
            throw new DataException("the node sent JSON without an expected " + type.getSimpleName());
        }
        return type.cast(value);
    }
}
