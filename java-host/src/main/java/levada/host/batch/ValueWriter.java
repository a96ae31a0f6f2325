package levada.host.batch;

import java.nio.ByteBuffer;
import java.util.Collection;
import java.util.Map;
import java.util.function.ToIntFunction;
import org.apache.kafka.connect.data.Field;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.Struct;
import org.apache.kafka.connect.errors.DataException;

/** Writes tagged values. A value's class decides its tag; its schema is needed only for logical types. */
final class ValueWriter {
    private final Output out;
    private final ToIntFunction<Schema> structIndex;

    ValueWriter(Output out, ToIntFunction<Schema> structIndex) {
        this.out = out;
        this.structIndex = structIndex;
    }

    void write(Schema schema, Object value, int depth) {
        if (depth > Layout.MAX_DEPTH) {
            throw new DataException("a value is nested deeper than " + Layout.MAX_DEPTH + " levels");
        }
        if (value == null) {
            out.u8(Layout.NULL);
        } else if (value instanceof String text) {
            out.u8(Layout.STRING).text(text);
        } else if (value instanceof Long number) {
            out.u8(Layout.INT64).i64(number);
        } else if (value instanceof Integer number) {
            out.u8(Layout.INT32).i32(number);
        } else if (value instanceof Struct struct) {
            writeStruct(struct, depth);
        } else if (value instanceof Boolean flag) {
            out.u8(Layout.BOOLEAN).u8(flag ? 1 : 0);
        } else if (value instanceof Double number) {
            out.u8(Layout.FLOAT64).i64(Double.doubleToRawLongBits(number));
        } else if (value instanceof Float number) {
            out.u8(Layout.FLOAT32).i32(Float.floatToRawIntBits(number));
        } else if (value instanceof Short number) {
            out.u8(Layout.INT16).i16(number);
        } else if (value instanceof Byte number) {
            out.u8(Layout.INT8).u8(number);
        } else if (value instanceof byte[] bytes) {
            out.u8(Layout.BYTES).bytes(bytes);
        } else if (value instanceof ByteBuffer bytes) {
            out.u8(Layout.BYTES).i32(bytes.remaining()).raw(bytes);
        } else if (value instanceof Collection<?> items) {
            writeArray(schema, items, depth);
        } else if (value instanceof Map<?, ?> map) {
            writeMap(schema, map, depth);
        } else {
            write(null, LogicalTypes.toBase(schema, value), depth);
        }
    }

    private void writeStruct(Struct struct, int depth) {
        out.u8(Layout.STRUCT).i32(structIndex.applyAsInt(struct.schema()));
        for (Field field : struct.schema().fields()) {
            // get replaces null by the default, and getWithoutDefault costs a lookup by name.
            Object value = field.schema().defaultValue() == null ? struct.get(field) : struct.getWithoutDefault(field.name());
            try {
                write(field.schema(), value, depth + 1);
            } catch (BadValue e) {
                throw e.inField(field.name());
            }
        }
    }

    private void writeArray(Schema schema, Collection<?> items, int depth) {
        Schema itemSchema = schema != null && schema.type() == Schema.Type.ARRAY ? schema.valueSchema() : null;
        out.u8(Layout.ARRAY).i32(items.size());
        for (Object item : items) {
            write(itemSchema, item, depth + 1);
        }
    }

    private void writeMap(Schema schema, Map<?, ?> map, int depth) {
        boolean typed = schema != null && schema.type() == Schema.Type.MAP;
        out.u8(Layout.MAP).i32(map.size());
        for (Map.Entry<?, ?> entry : map.entrySet()) {
            write(typed ? schema.keySchema() : null, entry.getKey(), depth + 1);
            write(typed ? schema.valueSchema() : null, entry.getValue(), depth + 1);
        }
    }
}
