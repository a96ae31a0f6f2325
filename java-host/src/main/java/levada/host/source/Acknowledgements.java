package levada.host.source;

import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.util.ArrayDeque;
import java.util.Iterator;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.atomic.AtomicLong;
import levada.host.batch.Input;
import levada.host.rpc.Failure;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Calls {@code commitRecord} and {@code commit}, and retains polled records until then, within a third of the heap. */
final class Acknowledgements {
    private static final Logger LOG = LoggerFactory.getLogger(Acknowledgements.class);
    /** An estimate of the heap that a record needs beside its data: its objects, headers and offset map. */
    private static final long BYTES_PER_RECORD = 768;
    private static final int OUTCOME_BYTES = 24;

    private record Retained(Iterator<SourceRecord> records, long bytes) {}

    private final SourceTask task;
    private final boolean definesTransactions;
    /** The form without metadata, which Kafka 4 has removed but older plugins still implement; or null. */
    private final Method legacyCommitRecord;
    private final boolean retains;
    private final Queue<Retained> retained = new ArrayDeque<>();
    private final long maxBytes = Runtime.getRuntime().maxMemory() / 3;
    /** Records that {@code poll} has returned and the node has not reported as committed. */
    private final AtomicLong uncommitted = new AtomicLong();
    private long retainedBytes;
    private long openTransactionBytes;

    Acknowledgements(SourceTask task, boolean definesTransactions) {
        this.task = task;
        this.definesTransactions = definesTransactions;
        boolean wantsMetadata = implementation("commitRecord", SourceRecord.class, RecordMetadata.class) != null;
        legacyCommitRecord = wantsMetadata ? null : implementation("commitRecord", SourceRecord.class);
        retains = wantsMetadata || legacyCommitRecord != null;
    }

    /** Whether the task implements either call. */
    boolean areWanted() {
        return retains || implementation("commit") != null;
    }

    /**
     * Whether {@code commit} must wait for all polled records. Without {@code commitRecord}, a task can only acknowledge all that it
     * has returned. One that defines transactions needs further polls to end them, so it cannot wait.
     */
    boolean isCumulative() {
        return !retains && !definesTransactions;
    }

    /** Called on the task's thread. */
    void polled(int records) {
        uncommitted.addAndGet(records);
    }

    boolean hasUncommitted() {
        return uncommitted.get() > 0;
    }

    /** Whether polling must wait for acknowledgements. */
    boolean isFull() {
        if (openTransactionBytes >= maxBytes) {
            throw Failure.fatal("the records of one transaction need more than a third of the JVM's heap; raise"
                    + " plugin.process.memory.bytes, or set transaction.boundary=poll", null);
        }
        return retainedBytes >= maxBytes;
    }

    void retain(PolledBatch batch) {
        long bytes = 0;
        if (retains && !batch.records().isEmpty()) {
            bytes = 2L * batch.data().remaining() + BYTES_PER_RECORD * batch.records().size();
            retained.add(new Retained(batch.records().iterator(), bytes));
            retainedBytes += bytes;
        }
        if (!definesTransactions || batch.endsWithTransaction()) {
            openTransactionBytes = 0;
        } else {
            // A batch is retained whole, so all of it counts for a transaction that begins inside it.
            openTransactionBytes = bytes + (batch.transactionEnds().isEmpty() ? openTransactionBytes : 0);
        }
    }

    /** Handles {@code records_committed}. As in Kafka Connect, an exception of the task is only logged. */
    void recordsCommitted(List<String> topics, Input outcomes) {
        uncommitted.addAndGet(-outcomes.remaining() / OUTCOME_BYTES);
        while (retains && outcomes.remaining() > 0) {
            int topic = outcomes.i32();
            int partition = outcomes.i32();
            long offset = outcomes.i64();
            long timestamp = outcomes.i64();
            commitRecord(takeOldest(), topic == -1
                    ? null
                    : new RecordMetadata(new TopicPartition(topics.get(topic), partition), offset, 0, timestamp, -1, -1));
        }
    }

    void offsetsFlushed() {
        try {
            task.commit();
        } catch (InterruptedException | RuntimeException | LinkageError e) {
            LOG.error("the task's commit failed", e);
        }
    }

    private SourceRecord takeOldest() {
        Retained oldest = retained.element();
        SourceRecord record = oldest.records().next();
        if (!oldest.records().hasNext()) {
            retainedBytes -= retained.remove().bytes();
        }
        return record;
    }

    private void commitRecord(SourceRecord record, RecordMetadata metadata) {
        try {
            if (legacyCommitRecord != null) {
                legacyCommitRecord.invoke(task, record);
            } else {
                task.commitRecord(record, metadata);
            }
        } catch (InterruptedException | ReflectiveOperationException | RuntimeException | LinkageError e) {
            LOG.error("the task's commitRecord failed", e instanceof InvocationTargetException ? e.getCause() : e);
        }
    }

    /** The task's own method; null if it has none, or only the empty one of {@link SourceTask}. */
    private Method implementation(String name, Class<?>... parameters) {
        try {
            Method method = task.getClass().getMethod(name, parameters);
            return method.getDeclaringClass() == SourceTask.class ? null : method;
        } catch (NoSuchMethodException e) {
            return null;
        }
    }
}
