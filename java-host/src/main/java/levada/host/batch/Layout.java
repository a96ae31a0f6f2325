package levada.host.batch;

import java.util.List;
import org.apache.kafka.connect.data.Schema.Type;

/** The constants of the batch layout. */
final class Layout {
    /** "LVB1" as a little-endian integer. */
    static final int MAGIC = 0x3142564c;
    static final int VERSION = 1;
    static final int SOURCE = 1;
    static final int SINK = 2;
    static final int NONE = -1;
    static final long NO_TIMESTAMP = Long.MIN_VALUE;
    static final int MAX_DEPTH = 128;

    static final int NULL = 0;
    static final int BOOLEAN = 1;
    static final int INT8 = 2;
    static final int INT16 = 3;
    static final int INT32 = 4;
    static final int INT64 = 5;
    static final int FLOAT32 = 6;
    static final int FLOAT64 = 7;
    static final int STRING = 8;
    static final int BYTES = 9;
    static final int ARRAY = 10;
    static final int MAP = 11;
    static final int STRUCT = 12;

    static final int OPTIONAL = 1;
    static final int HAS_DEFAULT = 2;
    static final int HAS_NAME = 4;
    static final int HAS_VERSION = 8;
    static final int HAS_DOC = 16;

    /** Schema types by their number. */
    static final List<Type> TYPES = List.of(Type.INT8, Type.INT16, Type.INT32, Type.INT64, Type.FLOAT32, Type.FLOAT64,
            Type.BOOLEAN, Type.STRING, Type.BYTES, Type.ARRAY, Type.MAP, Type.STRUCT);

    private Layout() {}
}
