package levada.host.source;

import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import levada.host.batch.BadValue;
import levada.host.batch.BatchWriter;
import levada.host.batch.Output;
import levada.host.json.Json;
import levada.host.rpc.Failure;
import levada.host.rpc.Response;
import levada.host.stage.Chain;
import levada.host.stage.Outcome;
import org.apache.kafka.connect.errors.DataException;
import org.apache.kafka.connect.source.SourceRecord;

/** The response to one {@code poll} request: encoded records, their offsets, and the ends of transactions among them. */
record PolledBatch(List<SourceRecord> records, ByteBuffer data, List<Map<String, Object>> transactionEnds) {
    /** The topic of a marker, which stands for a record that is not sent. */
    private static final String WITHHELD = "\0";
    /** The offset that deletes the stored one. */
    private static final Map<String, ?> DELETED = Map.of("__levada.deleted", true);
    private static final String KEEP_IN_JVM =
            "to convert such values in the JVM, set %s.converter.plugin.placement=java, and use only transforms of Kafka or of jars";

    /**
     * Encodes what the task's {@code poll} returned, in parts of about {@code maxBytes}. There is no part if there is nothing
     * to report.
     *
     * @param outcomes what the task's stages have made of each record
     * @param transactions null unless the task defines them
     */
    static List<PolledBatch> encode(List<SourceRecord> records, List<Outcome> outcomes, Chain chain, OffsetReader reader,
            Transactions transactions, int maxBytes) {
        List<PolledBatch> parts = new ArrayList<>(1);
        Builder part = new Builder(chain, reader);
        for (int i = 0; i < records.size(); i++) {
            SourceRecord record = records.get(i);
            if (!part.isEmpty() && part.writer.size() >= maxBytes) {
                parts.add(part.build());
                part = new Builder(chain, reader);
            }
            part.add(record, outcomes.get(i));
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
        private final Chain chain;
        private final OffsetReader reader;

        Builder(Chain chain, OffsetReader reader) {
            this.chain = chain;
            this.reader = reader;
        }

        boolean isEmpty() {
            return records.isEmpty() && ends.isEmpty();
        }

        void add(SourceRecord record, Outcome outcome) {
            if (outcome.record() == null) {
                withhold(record, outcome.rejection());
            } else {
                try {
                    writer.add(outcome.record());
                } catch (DataException e) {
                    // Only a record that would fail in Kafka Connect's converter too may be skipped.
                    BadValue bad = BadValue.of(e);
                    BadValue.Part part = bad == null ? BadValue.Part.VALUE : bad.part();
                    if (bad == null || !chain.isStrictAbout(part)) {
                        throw Failure.fatal(e.getMessage() + "; " + KEEP_IN_JVM.formatted(part.name().toLowerCase(Locale.ROOT)), e);
                    }
                    withhold(record, new Outcome.Rejection(part + "_CONVERTER", BatchWriter.class.getName(), Failure.of(e)));
                }
            }
            records.add(record);
            if (record.sourceOffset() != null || chain.allowsMarkers() && !reader.isAmbiguous(record.sourcePartition())) {
                offsets.put(OffsetReader.stored(record.sourcePartition()), record.sourceOffset() != null ? record.sourceOffset() : DELETED);
            }
        }

        /** @param rejection null if a transform dropped the record */
        private void withhold(SourceRecord record, Outcome.Rejection rejection) {
            byte[] reason = null;
            if (rejection != null) {
                Map<String, Object> json = rejection.toJson();
                json.put("topic", String.valueOf(record.topic()));
                reason = Json.write(json);
            }
            writer.add(new SourceRecord(null, null, WITHHELD, null, reason));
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
