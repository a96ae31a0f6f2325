package levada.host.sink;

import org.apache.kafka.connect.connector.ConnectRecord;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.header.Header;
import org.apache.kafka.connect.sink.SinkRecord;

/** A record that the task's own stages have produced. A report sends its input, because a batch may be unable to hold its values. */
final class StagedRecord extends SinkRecord {
    private final SinkRecord input;

    StagedRecord(SinkRecord input, ConnectRecord<?> result) {
        super(result.topic(), result.kafkaPartition(), result.keySchema(), result.key(), result.valueSchema(), result.value(),
                input.kafkaOffset(), result.timestamp(), input.timestampType(), result.headers(), input.originalTopic(),
                input.originalKafkaPartition(), input.originalKafkaOffset());
        this.input = input;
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
