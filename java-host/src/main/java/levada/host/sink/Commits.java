package levada.host.sink;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import levada.host.json.Json;
import levada.host.rpc.Failure;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.connect.sink.SinkTask;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Calls {@code preCommit} by Kafka Connect's rules. */
final class Commits {
    private static final Logger LOG = LoggerFactory.getLogger(Commits.class);

    private final SinkTask task;
    private final Context context;
    private final Map<TopicPartition, Long> proposed = new HashMap<>();
    private boolean failing;

    Commits(SinkTask task, Context context) {
        this.task = task;
        this.context = context;
    }

    /** The positions to commit. The node ignores those that are too high or not assigned. */
    List<Object> preCommit(Map<TopicPartition, Long> consumed) {
        proposed.clear();
        Map<TopicPartition, OffsetAndMetadata> current = currentOffsets(consumed);
        if (current.isEmpty()) {
            return List.of();
        }
        Map<TopicPartition, OffsetAndMetadata> wanted;
        try {
            wanted = Objects.requireNonNullElse(task.preCommit(new HashMap<>(current)), Map.of());
        } catch (Exception e) {
            rewind(e);
            return List.of();
        }
        if (failing && !consumed.isEmpty()) {
            failing = false;
            context.peer().send("problems", "problems", List.of());
        }
        List<Object> positions = new ArrayList<>();
        wanted.forEach((partition, position) -> {
            if (position == null || !consumed.containsKey(partition) && position.equals(current.get(partition))) {
                return;
            }
            positions.add(Json.object("topic", partition.topic(), "partition", partition.partition(), "offset", position.offset(),
                    "metadata", position.metadata()));
            if (position.offset() <= consumed.getOrDefault(partition, -1L)) {
                proposed.put(partition, position.offset());
            }
        });
        return positions;
    }

    void committed() {
        proposed.forEach(context.assigned()::moveTo);
        proposed.clear();
    }

    /** Tasks expect an entry for every assigned partition, also for one that has delivered nothing. */
    private Map<TopicPartition, OffsetAndMetadata> currentOffsets(Map<TopicPartition, Long> consumed) {
        Map<TopicPartition, Long> known = context.assigned().rewindOffsets();
        known.putAll(consumed);
        Map<TopicPartition, OffsetAndMetadata> current = new HashMap<>();
        for (TopicPartition partition : context.assignment()) {
            current.put(partition, new OffsetAndMetadata(known.getOrDefault(partition, 0L)));
        }
        return current;
    }

    /** The task may have discarded its buffers, so everything since the last commit is delivered again. */
    private void rewind(Exception error) {
        LOG.error("the task's preCommit failed; rewinding to the last committed offsets", error);
        failing = true;
        context.peer().send("problems", "problems", List.of(Json.object("severity", "degraded",
                "text", "preCommit failed, so uncommitted records are delivered again: " + Failure.of(error).getMessage())));
        context.offset(context.assigned().rewindOffsets());
    }
}
