package levada.host.sink;

import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.connect.sink.SinkRecord;

/** A sink task's partitions, each with the offset from which it is read again if a commit fails. Thread-safe. */
final class Assignment {
    private final Set<TopicPartition> partitions = new HashSet<>();
    /** Lacks a partition that has no committed offset and has not delivered a record. */
    private final Map<TopicPartition, Long> rewindOffsets = new HashMap<>();

    /** @param committed null if the partition has no committed offset */
    synchronized void add(TopicPartition partition, Long committed) {
        partitions.add(partition);
        rewindOffsets.compute(partition, (key, earlier) -> committed);
    }

    synchronized void remove(Collection<TopicPartition> closed) {
        closed.forEach(partitions::remove);
        closed.forEach(rewindOffsets::remove);
    }

    synchronized Set<TopicPartition> partitions() {
        return new HashSet<>(partitions);
    }

    synchronized Map<TopicPartition, Long> rewindOffsets() {
        return new HashMap<>(rewindOffsets);
    }

    /** After a commit or a seek. */
    synchronized void moveTo(TopicPartition partition, long offset) {
        if (partitions.contains(partition)) {
            rewindOffsets.put(partition, offset);
        }
    }

    /** Notes the first record of each partition that has no offset yet. */
    synchronized void delivering(List<SinkRecord> records) {
        for (int i = 0; i < records.size() && rewindOffsets.size() < partitions.size(); i++) {
            SinkRecord record = records.get(i);
            TopicPartition partition = new TopicPartition(record.originalTopic(), record.originalKafkaPartition());
            if (partitions.contains(partition)) {
                rewindOffsets.putIfAbsent(partition, record.originalKafkaOffset());
            }
        }
    }
}
