package levada.host.source;

import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.TransactionContext;

/** Collects a task's requests to end transactions (KIP-618), until the records that they name have been polled. */
final class Transactions implements TransactionContext {
    enum End { COMMIT, ABORT }

    private final Map<SourceRecord, End> afterRecord = new HashMap<>();
    private End afterBatch;

    @Override
    public synchronized void commitTransaction() {
        afterBatch = combine(afterBatch, End.COMMIT);
    }

    @Override
    public synchronized void abortTransaction() {
        afterBatch = combine(afterBatch, End.ABORT);
    }

    @Override
    public synchronized void commitTransaction(SourceRecord record) {
        afterRecord.merge(Objects.requireNonNull(record), End.COMMIT, Transactions::combine);
    }

    @Override
    public synchronized void abortTransaction(SourceRecord record) {
        afterRecord.merge(Objects.requireNonNull(record), End.ABORT, Transactions::combine);
    }

    /** Null if the transaction continues. */
    synchronized End takeEndAfter(SourceRecord record) {
        return afterRecord.isEmpty() ? null : afterRecord.remove(record);
    }

    /** Null if the transaction continues. */
    synchronized End takeEndAfterBatch() {
        End end = afterBatch;
        afterBatch = null;
        return end;
    }

    private static End combine(End earlier, End later) {
        if (earlier != null && earlier != later) {
            throw new IllegalStateException("the task asked to both commit and abort a transaction");
        }
        return later;
    }
}
