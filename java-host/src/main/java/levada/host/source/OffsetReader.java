package levada.host.source;

import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import levada.host.json.JsonValue;
import levada.host.rpc.Peer;
import org.apache.kafka.connect.storage.OffsetStorageReader;

/** Reads committed offsets from the node. An unknown partition's offset is null, and integers are {@code Long}. */
public final class OffsetReader implements OffsetStorageReader {
    private final Peer peer;
    private volatile boolean readsEmptyPartition;

    public OffsetReader(Peer peer) {
        this.peer = peer;
    }

    /** The node has no null partition, so the empty one stands for it. */
    static Map<String, ?> stored(Map<String, ?> partition) {
        return partition == null ? Map.of() : partition;
    }

    /** Whether the offset of {@code partition} is stored under a key that the task reads as another partition. */
    boolean isAmbiguous(Map<String, ?> partition) {
        return partition == null && readsEmptyPartition;
    }

    @Override
    public <T> Map<String, Object> offset(Map<String, T> partition) {
        return offsets(Collections.singletonList(partition)).get(partition);
    }

    @Override
    public <T> Map<Map<String, T>, Map<String, Object>> offsets(Collection<Map<String, T>> partitions) {
        List<Map<String, T>> asked = new ArrayList<>(partitions);
        if (asked.contains(Map.of())) {
            readsEmptyPartition = true;
        }
        List<JsonValue> found = peer.call("offsets", "partitions", asked.stream().map(OffsetReader::stored).toList()).items();
        Map<Map<String, T>, Map<String, Object>> offsets = new HashMap<>();
        for (int i = 0; i < asked.size(); i++) {
            offsets.put(asked.get(i), found.get(i).object());
        }
        return offsets;
    }
}
