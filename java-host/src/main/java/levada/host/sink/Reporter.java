package levada.host.sink;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import levada.host.batch.BatchWriter;
import levada.host.batch.Output;
import levada.host.json.Json;
import levada.host.rpc.Failure;
import levada.host.rpc.Peer;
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
            BatchWriter batch = BatchWriter.sink();
            batch.add(record.newRecord(record.topic(), record.originalKafkaPartition(), record.keySchema(), record.key(),
                    record.valueSchema(), record.value(), record.timestamp()));
            Output out = new Output(batch.size());
            batch.writeTo(out);
            peer.callWithData("report", Json.object("error", Failure.of(Failure.Kind.DATA, error).toJson()), out.view());
        } catch (RuntimeException e) {
            notTolerated = Failure.fatal(e.getMessage(), error);
            throw notTolerated;
        }
        return scheduleFlush().copy();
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
