package levada.host.batch;

import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.connect.data.Field;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.errors.DataException;

/** Builds the schema table of one batch. Equal schemas share an entry, even if the plugin creates one for each record. */
final class SchemaWriter {
    private final Map<Schema, Integer> indexes = new IdentityHashMap<>();
    private final Table table;

    SchemaWriter(Table table) {
        this.table = table;
    }

    int index(Schema schema) {
        return index(schema, 0);
    }

    private int index(Schema schema, int depth) {
        if (schema == null) {
            return Layout.NONE;
        }
        Integer index = indexes.get(schema);
        if (index == null) {
            index = add(schema, schema.defaultValue(), depth);
            indexes.put(schema, index);
        }
        return index;
    }

    private int add(Schema schema, Object defaultValue, int depth) {
        if (depth >= Layout.MAX_DEPTH) {
            throw new DataException("a schema is recursive, or nested deeper than " + Layout.MAX_DEPTH + " levels");
        }
        Schema.Type type = schema.type();
        Output out = new Output(64).u8(Layout.TYPES.indexOf(type));
        out.u8((schema.isOptional() ? Layout.OPTIONAL : 0)
                | (defaultValue != null ? Layout.HAS_DEFAULT : 0)
                | (schema.name() != null ? Layout.HAS_NAME : 0)
                | (schema.version() != null ? Layout.HAS_VERSION : 0)
                | (schema.doc() != null ? Layout.HAS_DOC : 0));
        if (schema.name() != null) {
            out.text(schema.name());
        }
        if (schema.version() != null) {
            out.i32(schema.version());
        }
        if (schema.doc() != null) {
            out.text(schema.doc());
        }
        writeParameters(out, schema.parameters() == null ? Map.of() : schema.parameters());
        List<Field> fields = type == Schema.Type.STRUCT ? schema.fields() : List.of();
        out.i32(fields.size());
        for (Field field : fields) {
            out.text(field.name()).i32(index(field.schema(), depth + 1));
        }
        out.i32(index(type == Schema.Type.MAP ? schema.keySchema() : null, depth + 1));
        out.i32(index(type == Schema.Type.MAP || type == Schema.Type.ARRAY ? schema.valueSchema() : null, depth + 1));
        if (defaultValue != null) {
            // A struct's default can refer to the schema that has it. Without its own default, that schema is an earlier entry.
            new ValueWriter(out, struct -> struct.defaultValue() == defaultValue
                    ? add(struct, null, depth + 1)
                    : index(struct, depth + 1)).write(schema, defaultValue, 0);
        }
        return table.intern(out.view());
    }

    /** The layout has no null string, so a parameter without a value is left out. */
    private static void writeParameters(Output out, Map<String, String> parameters) {
        int start = out.size();
        int count = 0;
        out.i32(0);
        for (Map.Entry<String, String> parameter : parameters.entrySet()) {
            if (parameter.getValue() != null) {
                out.text(parameter.getKey()).text(parameter.getValue());
                count++;
            }
        }
        out.patch(start, count);
    }
}
