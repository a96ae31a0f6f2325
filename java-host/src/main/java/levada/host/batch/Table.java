package levada.host.batch;

import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.Map;

/** A list of length-prefixed entries in which each distinct entry is stored once. */
final class Table {
    private final Map<ByteBuffer, Integer> indexes = new HashMap<>();
    private final Output entries = new Output(256);

    int intern(ByteBuffer entry) {
        Integer index = indexes.get(entry);
        if (index == null) {
            index = indexes.size();
            entries.i32(entry.remaining()).raw(entry);
            indexes.put(entry, index);
        }
        return index;
    }

    int size() {
        return 4 + entries.size();
    }

    void writeTo(Output out) {
        out.i32(indexes.size()).raw(entries.view());
    }
}
