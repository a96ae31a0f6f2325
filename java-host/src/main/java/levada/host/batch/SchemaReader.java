package levada.host.batch;

import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.connect.data.ConnectSchema;
import org.apache.kafka.connect.data.Field;
import org.apache.kafka.connect.data.Schema;

/** Reads schema tables. Equal schemas become the same object across batches, because some sinks compare them by identity. */
final class SchemaReader {
    private static final int MAX_CACHED = 8192;

    /** Plugins compare with these constants by identity too. */
    private static final List<Schema> CONSTANTS = List.of(
            Schema.INT8_SCHEMA, Schema.INT16_SCHEMA, Schema.INT32_SCHEMA, Schema.INT64_SCHEMA, Schema.FLOAT32_SCHEMA,
            Schema.FLOAT64_SCHEMA, Schema.BOOLEAN_SCHEMA, Schema.STRING_SCHEMA, Schema.BYTES_SCHEMA,
            Schema.OPTIONAL_INT8_SCHEMA, Schema.OPTIONAL_INT16_SCHEMA, Schema.OPTIONAL_INT32_SCHEMA,
            Schema.OPTIONAL_INT64_SCHEMA, Schema.OPTIONAL_FLOAT32_SCHEMA, Schema.OPTIONAL_FLOAT64_SCHEMA,
            Schema.OPTIONAL_BOOLEAN_SCHEMA, Schema.OPTIONAL_STRING_SCHEMA, Schema.OPTIONAL_BYTES_SCHEMA);

    /** The default stands apart, because ConnectSchema hashes a byte array by identity. */
    private record Key(Schema withoutDefault, Object defaultValue) {}

    private final Map<Key, Schema> cache = new LinkedHashMap<>(64, 0.75f, true);

    List<Schema> readTable(Input in) {
        List<Schema> table = new ArrayList<>();
        for (int i = in.count(); i > 0; i--) {
            int end = in.enter();
            table.add(read(in, table));
            in.leave(end);
        }
        return table;
    }

    private Schema read(Input in, List<Schema> earlier) {
        int typeNumber = in.u8();
        if (typeNumber >= Layout.TYPES.size()) {
            throw in.malformed("a schema has an unknown type");
        }
        Schema.Type type = Layout.TYPES.get(typeNumber);
        int flags = in.u8();
        boolean optional = (flags & Layout.OPTIONAL) != 0;
        String name = (flags & Layout.HAS_NAME) != 0 ? in.text() : null;
        Integer version = (flags & Layout.HAS_VERSION) != 0 ? in.i32() : null;
        String doc = (flags & Layout.HAS_DOC) != 0 ? in.text() : null;
        Map<String, String> parameters = readParameters(in);
        List<Field> listed = readFields(in, earlier);
        List<Field> fields = type == Schema.Type.STRUCT ? listed : null;
        Schema keys = in.lookup(earlier);
        Schema values = in.lookup(earlier);
        Schema plain = new ConnectSchema(type, optional, null, name, version, doc, parameters, fields, keys, values);
        Object defaultValue = (flags & Layout.HAS_DEFAULT) != 0 ? new ValueReader(in, earlier).read(plain, 0) : null;
        if (defaultValue == null) {
            int constant = CONSTANTS.indexOf(plain);
            return constant >= 0 ? CONSTANTS.get(constant) : intern(new Key(plain, null), plain);
        }
        return intern(new Key(plain, defaultValue instanceof byte[] bytes ? ByteBuffer.wrap(bytes) : defaultValue),
                new ConnectSchema(type, optional, defaultValue, name, version, doc, parameters, fields, keys, values));
    }

    private Schema intern(Key key, Schema schema) {
        Schema known = cache.putIfAbsent(key, schema);
        if (cache.size() > MAX_CACHED) {
            cache.remove(cache.keySet().iterator().next());
        }
        return known != null ? known : schema;
    }

    /** Null without parameters, as SchemaBuilder has it. */
    private static Map<String, String> readParameters(Input in) {
        Map<String, String> parameters = new LinkedHashMap<>();
        for (int i = in.count(); i > 0; i--) {
            parameters.put(in.text(), in.text());
        }
        return parameters.isEmpty() ? null : Collections.unmodifiableMap(parameters);
    }

    private static List<Field> readFields(Input in, List<Schema> earlier) {
        List<Field> fields = new ArrayList<>();
        for (int i = in.count(); i > 0; i--) {
            fields.add(new Field(in.text(), fields.size(), in.lookup(earlier)));
        }
        return Collections.unmodifiableList(fields);
    }
}
