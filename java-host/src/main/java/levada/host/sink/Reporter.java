package levada.host.sink;

import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import levada.host.batch.BatchWriter;
import levada.host.batch.Output;
import levada.host.json.Json;
import levada.host.rpc.Failure;
import levada.host.rpc.Peer;
import levada.host.stage.Outcome;
import org.apache.kafka.connect.errors.DataException;
import org.apache.kafka.connect.sink.ErrantRecordReporter;
import org.apache.kafka.connect.sink.SinkRecord;

/** Hands records that a task cannot write to the node's error tolerance and dead letter queue (KIP-610). */
final class Reporter implements ErrantRecordReporter {
    private final Peer peer;
    private final ExecutorService flusher = Executors.newSingleThreadExecutor();
    /** The flush that has not begun yet, which all reports until then share; or null. */
    private CompletableFuture<Void> nextFlush;
    private volatile Failure notTolerated;

    Reporter(Peer peer) {
        this.peer = peer;
    }

    @Override
    public Future<Void> report(SinkRecord record, Throwable error) {
        try {
            send(record instanceof StagedRecord staged ? staged.input() : record,
                    Json.object("error", Failure.of(Failure.Kind.DATA, error).toJson()));
        } catch (RuntimeException e) {
            notTolerated = Failure.fatal(e.getMessage(), error);
            throw notTolerated;
        }
        return scheduleFlush().copy();
    }

    /** Reports a record that one of the task's stages has rejected. Throws unless errors are tolerated. */
    void reject(SinkRecord input, Outcome.Rejection rejection) {
        try {
            send(input, rejection.toJson());
        } catch (Failure e) {
            throw Failure.fatal("Tolerance exceeded in error handler: " + e.getMessage(), rejection.failure().getCause());
        }
    }

    /** Fails the task for a record that was not tolerated, even if the plugin has swallowed the exception. */
    void throwIfNotTolerated() {
        if (notTolerated != null) {
            throw notTolerated;
        }
    }

    void close() {
        flusher.shutdown();
    }

    private void send(SinkRecord record, Map<String, Object> params) {
        BatchWriter batch = BatchWriter.sink();
        try {
            batch.add(record);
        } catch (DataException e) {
            // A plugin has put its own objects into the record. The node needs only the position, unless the log has lost the record.
            batch.add(record.newRecord(record.topic(), record.kafkaPartition(), null, Objects.toString(record.key(), null), null,
                    Objects.toString(record.value(), null), record.timestamp(), List.of()));
        }
        Output out = new Output(batch.size());
        batch.writeTo(out);
        peer.callWithData("report", params, out.view());
    }

    private synchronized CompletableFuture<Void> scheduleFlush() {
        if (nextFlush == null) {
            nextFlush = CompletableFuture.runAsync(this::flush, flusher);
        }
        return nextFlush;
    }

    private void flush() {
        synchronized (this) {
            nextFlush = null;
        }
        peer.call("flush_reports");
    }
}
