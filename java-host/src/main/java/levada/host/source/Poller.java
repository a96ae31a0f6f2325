package levada.host.source;

import java.util.ArrayDeque;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.Callable;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import levada.host.rpc.Failure;

/**
 * Gives a task's {@code poll}, which may block for ever, a time limit. A call that exceeds it keeps running, and a later request
 * gets its result.
 */
final class Poller {
    /** Long enough for a task that has records at hand to return them. */
    private static final long MIN_WAIT_MS = 20;
    /** Some tasks return at once when they have nothing. They are polled at growing intervals up to this one. */
    private static final long MAX_IDLE_INTERVAL_NS = TimeUnit.MILLISECONDS.toNanos(32);
    private static final long MIN_IDLE_INTERVAL_NS = TimeUnit.MILLISECONDS.toNanos(1);

    private final Executor taskThread;
    private final Callable<List<PolledBatch>> poll;
    private final Queue<PolledBatch> ready = new ArrayDeque<>();
    private Throwable error;
    private boolean running;
    private boolean cancelled;
    private long lastStartNs = System.nanoTime();
    private long idleIntervalNs;

    Poller(Executor taskThread, Callable<List<PolledBatch>> poll) {
        this.taskThread = taskThread;
        this.poll = poll;
    }

    /** Null if there is nothing yet. */
    synchronized PolledBatch next(long maxWaitMs) throws InterruptedException {
        long deadline = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(Math.max(maxWaitMs, MIN_WAIT_MS));
        while (ready.isEmpty()) {
            throwError();
            long now = System.nanoTime();
            if (cancelled || now - deadline >= 0) {
                return null;
            }
            long untilDue = lastStartNs + idleIntervalNs - now;
            if (!running && untilDue <= 0) {
                running = true;
                lastStartNs = now;
                taskThread.execute(this::run);
            }
            TimeUnit.NANOSECONDS.timedWait(this, running ? deadline - now : Math.min(untilDue, deadline - now));
        }
        return ready.remove();
    }

    /** Whether {@link #next} could only return the result of a new call. */
    synchronized boolean isDrained() {
        return !running && ready.isEmpty() && error == null;
    }

    synchronized void cancel() {
        cancelled = true;
        notifyAll();
    }

    /** Whether no call of {@code poll} is running, at the latest after {@code timeoutMs}. */
    synchronized boolean awaitIdle(long timeoutMs) throws InterruptedException {
        long deadline = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(timeoutMs);
        while (running && deadline - System.nanoTime() > 0) {
            TimeUnit.NANOSECONDS.timedWait(this, deadline - System.nanoTime());
        }
        return !running;
    }

    private void run() {
        try {
            finish(poll.call(), null);
        } catch (Throwable e) {
            finish(List.of(), e);
        }
    }

    private synchronized void finish(List<PolledBatch> batches, Throwable thrown) {
        ready.addAll(batches);
        error = thrown;
        running = false;
        idleIntervalNs = batches.isEmpty() ? Math.min(2 * idleIntervalNs + MIN_IDLE_INTERVAL_NS, MAX_IDLE_INTERVAL_NS) : 0;
        notifyAll();
    }

    private void throwError() {
        Throwable thrown = error;
        error = null;
        if (thrown != null) {
            throw Failure.isRetriable(thrown) ? Failure.of(Failure.Kind.RETRIABLE, thrown) : Failure.of(thrown);
        }
    }
}
