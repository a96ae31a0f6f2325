package levada.host.batch;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.connect.connector.ConnectRecord;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.errors.DataException;
import org.apache.kafka.connect.header.ConnectHeaders;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.source.SourceRecord;

/** Decodes the batches of one plugin instance, record by record. Not thread-safe. */
public final class BatchReader {
    private final SchemaReader schemaReader = new SchemaReader();

    /** No bytes are an empty batch. */
    public Records open(Input in) {
        if (in.remaining() == 0) {
            return new Records(in, true, List.of(), List.of(), 0);
        }
        if (in.i32() != Layout.MAGIC) {
            throw in.malformed("it does not start with LVB1");
        }
        boolean sink = in.u8() == Layout.SINK;
        if (in.u8() != Layout.VERSION || in.i16() != 0) {
            throw in.malformed("its layout version is not supported");
        }
        List<String> topics = new ArrayList<>();
        for (int i = in.count(); i > 0; i--) {
            topics.add(in.text());
        }
        return new Records(in, sink, topics, schemaReader.readTable(in), in.count());
    }

    /** The records of one batch. */
    public static final class Records {
        private final Input in;
        private final boolean sink;
        private final List<String> topics;
        private final List<Schema> schemas;
        private final ValueReader values;
        private final int count;

        private Records(Input in, boolean sink, List<String> topics, List<Schema> schemas, int count) {
            this.in = in;
            this.sink = sink;
            this.topics = topics;
            this.schemas = schemas;
            this.values = new ValueReader(in, schemas);
            this.count = count;
        }

        public boolean isSink() {
            return sink;
        }

        public int count() {
            return count;
        }

        /**
         * The next record: a {@link SinkRecord} or a {@link SourceRecord}.
         *
         * @throws DataException if a value contradicts its schema; the following records can still be read
         */
        public ConnectRecord<?> next() {
            int end = in.enter();
            try {
                return read(end);
            } catch (NumberFormatException | NullPointerException e) {
                throw new DataException("a Decimal has no bytes or no valid scale", e);
            } finally {
                in.leave(end);
            }
        }

        private ConnectRecord<?> read(int end) {
            String topic = in.lookup(topics);
            int partition = in.i32();
            long millis = in.i64();
            long offset = sink ? in.i64() : 0;
            boolean logAppendTime = sink && in.u8() == 1;
            Schema keySchema = in.lookup(schemas);
            Object key = values.read(keySchema, 0);
            Schema valueSchema = in.lookup(schemas);
            Object value = values.read(valueSchema, 0);
            ConnectHeaders headers = readHeaders();
            if (!sink) {
                return new SourceRecord(Map.of(), Map.of(), topic, partition < 0 ? null : partition, keySchema, key, valueSchema,
                        value, millis == Layout.NO_TIMESTAMP ? null : millis, headers);
            }
            String originalTopic = end - in.position() >= 4 ? in.lookup(topics) : topic;
            return new SinkRecord(topic, partition, keySchema, key, valueSchema, value, offset, millis == -1 ? null : millis,
                    logAppendTime ? TimestampType.LOG_APPEND_TIME : TimestampType.CREATE_TIME, headers, originalTopic, partition,
                    offset);
        }

        private ConnectHeaders readHeaders() {
            ConnectHeaders headers = new ConnectHeaders();
            for (int i = in.count(); i > 0; i--) {
                String name = in.text();
                Schema schema = in.lookup(schemas);
                headers.add(name, values.read(schema, 0), schema);
            }
            return headers;
        }
    }
}
