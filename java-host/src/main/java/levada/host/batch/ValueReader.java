package levada.host.batch;

import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.connect.data.Field;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.Struct;

/** Reads tagged values as the Java objects that plugins expect. */
final class ValueReader {
    private final Input in;
    private final List<Schema> schemas;

    ValueReader(Input in, List<Schema> schemas) {
        this.in = in;
        this.schemas = schemas;
    }

    Object read(Schema schema, int depth) {
        if (depth > Layout.MAX_DEPTH) {
            throw in.malformed("a value is nested too deep");
        }
        return switch (in.u8()) {
            case Layout.NULL -> null;
            case Layout.BOOLEAN -> in.u8() != 0;
            case Layout.INT8 -> (byte) in.u8();
            case Layout.INT16 -> in.i16();
            case Layout.INT32 -> LogicalTypes.fromInt32(schema, in.i32());
            case Layout.INT64 -> LogicalTypes.fromInt64(schema, in.i64());
            case Layout.FLOAT32 -> Float.intBitsToFloat(in.i32());
            case Layout.FLOAT64 -> Double.longBitsToDouble(in.i64());
            case Layout.STRING -> in.text();
            case Layout.BYTES -> LogicalTypes.fromBytes(schema, in.bytes());
            case Layout.ARRAY -> readArray(schema, depth);
            case Layout.MAP -> readMap(schema, depth);
            case Layout.STRUCT -> readStruct(schema, depth);
            default -> throw in.malformed("a value has an unknown tag");
        };
    }

    private List<Object> readArray(Schema schema, int depth) {
        Schema itemSchema = schema != null && schema.type() == Schema.Type.ARRAY ? schema.valueSchema() : null;
        int count = in.count();
        List<Object> items = new ArrayList<>(count);
        for (int i = 0; i < count; i++) {
            items.add(read(itemSchema, depth + 1));
        }
        return items;
    }

    private Map<Object, Object> readMap(Schema schema, int depth) {
        boolean typed = schema != null && schema.type() == Schema.Type.MAP;
        Map<Object, Object> map = new LinkedHashMap<>();
        for (int i = in.count(); i > 0; i--) {
            map.put(read(typed ? schema.keySchema() : null, depth + 1), read(typed ? schema.valueSchema() : null, depth + 1));
        }
        return map;
    }

    private Struct readStruct(Schema declared, int depth) {
        Schema own = in.lookup(schemas);
        if (own == null) {
            throw in.malformed("a struct has no schema");
        }
        // Java rejects a nested struct whose schema differs from its field's, even if only in the default.
        Schema schema = own != declared && hasFieldsOf(declared, own) ? declared : own;
        Struct struct = new Struct(schema);
        for (Field field : schema.fields()) {
            Object value = read(field.schema(), depth + 1);
            if (value != null) {
                struct.put(field, value);
            }
        }
        return struct;
    }

    private static boolean hasFieldsOf(Schema declared, Schema own) {
        return declared != null && declared.type() == Schema.Type.STRUCT && declared.fields().equals(own.fields());
    }
}
