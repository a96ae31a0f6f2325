package levada.host.sink;

import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.connect.connector.ConnectRecord;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.header.Header;
import org.apache.kafka.connect.runtime.InternalSinkRecord;
import org.apache.kafka.connect.runtime.errors.ProcessingContext;
import org.apache.kafka.connect.sink.SinkRecord;

/**
 * A record as a task gets it, after its own stages. A report sends its input, because a batch may be unable to hold its values.
 *
 * <p>It has the class that Apache's worker uses, because plugins read the consumed position from there. Debezium's JDBC sink
 * commits the offsets of a failed {@code put} if its records have another class.
 */
final class StagedRecord extends InternalSinkRecord {
    private final SinkRecord input;

    StagedRecord(SinkRecord input, ConnectRecord<?> result) {
        super(position(input), new SinkRecord(result.topic(), result.kafkaPartition(), result.keySchema(), result.key(),
                result.valueSchema(), result.value(), input.kafkaOffset(), result.timestamp(), input.timestampType(), result.headers()));
        this.input = input;
    }

    /** The consumed key and value stay in the node. */
    private static ProcessingContext<ConsumerRecord<byte[], byte[]>> position(SinkRecord input) {
        return new ProcessingContext<>(
                new ConsumerRecord<>(input.originalTopic(), input.originalKafkaPartition(), input.originalKafkaOffset(), null, null));
    }

    /** The record as the node delivered it. */
    SinkRecord input() {
        return input;
    }

    @Override
    public SinkRecord newRecord(String topic, Integer partition, Schema keySchema, Object key, Schema valueSchema, Object value,
            Long timestamp, Iterable<Header> headers) {
        return new StagedRecord(input, super.newRecord(topic, partition, keySchema, key, valueSchema, value, timestamp, headers));
    }
}
