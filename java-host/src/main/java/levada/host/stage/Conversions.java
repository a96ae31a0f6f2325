package levada.host.stage;

import java.util.Objects;
import java.util.function.UnaryOperator;
import org.apache.kafka.common.header.Headers;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.connect.connector.ConnectRecord;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.header.ConnectHeaders;
import org.apache.kafka.connect.header.Header;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.storage.Converter;
import org.apache.kafka.connect.storage.HeaderConverter;

/** Applies converters to a record: a source record is serialized, and a sink record is deserialized. */
final class Conversions {
    private Conversions() {}

    /** The datum is in the record's value, also for a key converter. */
    static ConnectRecord<?> convert(Converter converter, ConnectRecord<?> record) {
        Headers raw = new RecordHeaders();
        record.headers().forEach(header -> raw.add(header.key(), (byte[]) header.value()));
        ConnectHeaders headers = new ConnectHeaders();
        if (record instanceof SinkRecord) {
            return with(record, converter.toConnectData(record.topic(), raw, (byte[]) record.value()), headers);
        }
        byte[] bytes = converter.fromConnectData(record.topic(), raw, record.valueSchema(), record.value());
        raw.forEach(header -> headers.add(header.key(), header.value(), null));
        return with(record, new SchemaAndValue(null, bytes), headers);
    }

    static ConnectRecord<?> convertHeaders(HeaderConverter converter, ConnectRecord<?> record) {
        ConnectHeaders headers = new ConnectHeaders();
        for (Header header : record.headers()) {
            if (record instanceof SinkRecord) {
                headers.add(header.key(), converter.toConnectHeader(record.topic(), header.key(), (byte[]) header.value()));
            } else {
                headers.add(header.key(), converter.fromConnectHeader(record.topic(), header.key(), header.schema(), header.value()), null);
            }
        }
        return with(record, null, headers);
    }

    /** Converts the key or the value of a whole record with a stage that calls {@link #convert}. */
    static ConnectRecord<?> ofPart(ConnectRecord<?> record, boolean isKey, UnaryOperator<ConnectRecord<?>> stage) {
        ConnectRecord<?> datum = isKey ? with(record, new SchemaAndValue(record.keySchema(), record.key()), record.headers()) : record;
        ConnectRecord<?> result = stage.apply(datum);
        return record.newRecord(record.topic(), record.kafkaPartition(),
                isKey ? result.valueSchema() : record.keySchema(), isKey ? result.value() : record.key(),
                isKey ? record.valueSchema() : result.valueSchema(), isKey ? record.value() : result.value(),
                record.timestamp(), record instanceof SinkRecord ? record.headers() : result.headers());
    }

    /** Converts the headers of a whole record with a stage that calls {@link #convertHeaders}. */
    static ConnectRecord<?> ofHeaders(ConnectRecord<?> record, UnaryOperator<ConnectRecord<?>> stage) {
        return record.newRecord(record.topic(), record.kafkaPartition(), record.keySchema(), record.key(), record.valueSchema(),
                record.value(), record.timestamp(), stage.apply(record).headers());
    }

    private static ConnectRecord<?> with(ConnectRecord<?> record, SchemaAndValue converted, Iterable<Header> headers) {
        SchemaAndValue value = Objects.requireNonNullElse(converted, SchemaAndValue.NULL);
        return record.newRecord(record.topic(), record.kafkaPartition(), null, null, value.schema(), value.value(), record.timestamp(),
                headers);
    }
}
