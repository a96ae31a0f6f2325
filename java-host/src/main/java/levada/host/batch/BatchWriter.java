package levada.host.batch;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.Map;
import levada.host.json.Json;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.connect.connector.ConnectRecord;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.errors.DataException;
import org.apache.kafka.connect.header.Header;
import org.apache.kafka.connect.sink.SinkRecord;

/** Encodes one source or sink batch. */
public final class BatchWriter {
    private final boolean sink;
    private final Map<String, Integer> topicIndexes = new HashMap<>();
    private final Table topics = new Table();
    private final Table schemas = new Table();
    private final Table partitions = new Table();
    private final SchemaWriter schemaWriter = new SchemaWriter(schemas);
    private final Output records = new Output(8192);
    private final Output checkpoints = new Output(128);
    private final ValueWriter values = new ValueWriter(records, schemaWriter::index);
    private int recordCount;
    private int checkpointCount;

    private BatchWriter(boolean sink) {
        this.sink = sink;
    }

    public static BatchWriter source() {
        return new BatchWriter(false);
    }

    public static BatchWriter sink() {
        return new BatchWriter(true);
    }

    public int recordCount() {
        return recordCount;
    }

    /** The encoded size so far. */
    public int size() {
        return 16 + topics.size() + schemas.size() + records.size() + partitions.size() + checkpoints.size();
    }

    /** Appends a record. If it cannot be encoded, the batch stays valid without it. */
    public void add(ConnectRecord<?> record) {
        int start = records.size();
        try {
            write(record);
        } catch (RuntimeException e) {
            records.truncate(start);
            throw new DataException("a record for topic " + record.topic() + " cannot be encoded: " + e.getMessage(), e);
        }
        records.patch(start, records.size() - start - 4);
        recordCount++;
    }

    /** States that the records added so far bring a source partition to an offset. */
    public void checkpoint(Map<String, ?> partition, Map<String, ?> offset) {
        int index = partitions.intern(ByteBuffer.wrap(Json.write(partition)));
        byte[] json = Json.write(offset);
        checkpoints.i32(recordCount).i32(index).bytes(json).u8(0);
        checkpointCount++;
    }

    public void writeTo(Output out) {
        out.i32(Layout.MAGIC).u8(sink ? Layout.SINK : Layout.SOURCE).u8(Layout.VERSION).i16(0);
        topics.writeTo(out);
        schemas.writeTo(out);
        out.i32(recordCount).raw(records.view());
        if (!sink) {
            partitions.writeTo(out);
            out.i32(checkpointCount).raw(checkpoints.view());
        }
    }

    private void write(ConnectRecord<?> record) {
        // The node identifies a sink record by its position in the log, whatever a transform has made of its partition.
        Integer partition = sink ? ((SinkRecord) record).originalKafkaPartition() : record.kafkaPartition();
        if (partition != null && partition < 0) {
            throw new DataException("its partition is " + partition);
        }
        records.i32(0).i32(topic(record.topic())).i32(partition == null ? -1 : partition);
        Long timestamp = record.timestamp();
        records.i64(timestamp != null ? timestamp : sink ? -1 : Layout.NO_TIMESTAMP);
        SinkRecord consumed = sink ? (SinkRecord) record : null;
        if (consumed != null) {
            records.i64(consumed.originalKafkaOffset()).u8(consumed.timestampType() == TimestampType.LOG_APPEND_TIME ? 1 : 0);
        }
        writeDatum(BadValue.Part.KEY, record.keySchema(), record.key());
        writeDatum(BadValue.Part.VALUE, record.valueSchema(), record.value());
        records.i32(record.headers().size());
        for (Header header : record.headers()) {
            records.text(header.key());
            writeDatum(BadValue.Part.HEADER, header.schema(), header.value());
        }
        if (consumed != null && !record.topic().equals(consumed.originalTopic())) {
            records.i32(topic(consumed.originalTopic()));
        }
    }

    private void writeDatum(BadValue.Part part, Schema declared, Object value) {
        Schema schema = declared != null ? declared : LogicalTypes.infer(value);
        records.i32(schemaWriter.index(schema));
        try {
            values.write(schema, value, 0);
        } catch (BadValue e) {
            throw e.in(part);
        }
    }

    private int topic(String name) {
        if (name == null) {
            throw new DataException("it has no topic");
        }
        Integer index = topicIndexes.get(name);
        if (index == null) {
            index = topics.intern(ByteBuffer.wrap(name.getBytes(StandardCharsets.UTF_8)));
            topicIndexes.put(name, index);
        }
        return index;
    }
}
