package levada.host.source;

import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import levada.host.batch.BatchWriter;
import levada.host.batch.Output;
import levada.host.json.Json;
import levada.host.rpc.Response;
import org.apache.kafka.connect.source.SourceRecord;

/** The response to one {@code poll} request: encoded records, their offsets, and the ends of transactions among them. */
record PolledBatch(List<SourceRecord> records, ByteBuffer data, List<Map<String, Object>> transactionEnds) {
    /**
     * Encodes what the task's {@code poll} returned, in parts of about {@code maxBytes}. There is no part if there is nothing
     * to report.
     *
     * @param transactions null unless the task defines them
     */
    static List<PolledBatch> encode(List<SourceRecord> records, Transactions transactions, int maxBytes) {
        List<PolledBatch> parts = new ArrayList<>(1);
        Builder part = new Builder();
        for (SourceRecord record : records) {
            if (!part.isEmpty() && part.writer.size() >= maxBytes) {
                parts.add(part.build());
                part = new Builder();
            }
            part.add(record);
            if (transactions != null) {
                part.end(transactions.takeEndAfter(record));
            }
        }
        if (transactions != null) {
            part.end(transactions.takeEndAfterBatch());
        }
        if (!part.isEmpty()) {
            parts.add(part.build());
        }
        return parts;
    }

    /** Whether a transaction ends after the last record. */
    boolean endsWithTransaction() {
        return !transactionEnds.isEmpty() && transactionEnds.get(transactionEnds.size() - 1).get("after").equals(records.size());
    }

    Response toResponse() {
        return new Response(transactionEnds.isEmpty() ? null : Json.object("transaction_ends", transactionEnds), data);
    }

    private static final class Builder {
        private final BatchWriter writer = BatchWriter.source();
        private final List<SourceRecord> records = new ArrayList<>();
        private final List<Map<String, Object>> ends = new ArrayList<>();
        /** The last offset of each source partition since the previous checkpoints. */
        private final Map<Map<String, ?>, Map<String, ?>> offsets = new LinkedHashMap<>();

        boolean isEmpty() {
            return records.isEmpty() && ends.isEmpty();
        }

        void add(SourceRecord record) {
            writer.add(record);
            records.add(record);
            if (record.sourceOffset() != null) {
                offsets.put(OffsetReader.stored(record.sourcePartition()), record.sourceOffset());
            }
        }

        void end(Transactions.End end) {
            if (end != null) {
                checkpoint();
                ends.add(Json.object("after", records.size(), "abort", end == Transactions.End.ABORT));
            }
        }

        PolledBatch build() {
            checkpoint();
            Output out = new Output(writer.size());
            writer.writeTo(out);
            return new PolledBatch(records, out.view(), ends);
        }

        private void checkpoint() {
            offsets.forEach(writer::checkpoint);
            offsets.clear();
        }
    }
}
