package levada.host.source;

import java.util.ArrayDeque;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.Callable;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import levada.host.rpc.Failure;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Gives a task's {@code poll}, which may block for ever, a time limit. A call that exceeds it keeps running, and a later request
 * gets its result.
 */
final class Poller {
    private static final Logger LOG = LoggerFactory.getLogger(Poller.class);
    /** How long an interrupted {@code poll} gets to return what it has. */
    private static final long INTERRUPTED_WAIT_MS = 200;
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
    /** The thread that is in {@link #interruptibly}; or null. */
    private Thread polling;
    private boolean cancelled;
    private long cancelledAtNs;
    private boolean interrupted;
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
        if (!cancelled) {
            cancelled = true;
            cancelledAtNs = System.nanoTime();
        }
        notifyAll();
    }

    /** The next part of what the last call has returned; null after all of them. Starts no call. */
    synchronized PolledBatch last(long timeoutMs) throws InterruptedException {
        end(timeoutMs);
        if (error != null && !interrupted) {
            LOG.warn("the last poll of the stopping task failed", error);
        }
        error = null;
        return ready.poll();
    }

    /** Gives the running call until {@code timeoutMs} after the cancellation, and then interrupts it. Returns whether it has ended. */
    synchronized boolean end(long timeoutMs) throws InterruptedException {
        cancel();
        if (!interrupted && !awaitIdle(timeoutMs - TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - cancelledAtNs))) {
            interrupted = true;
            if (polling != null) {
                polling.interrupt();
            }
            if (!awaitIdle(INTERRUPTED_WAIT_MS) && polling == null) {
                // The stages are working on what the call has returned.
                awaitIdle(timeoutMs / 3);
            }
        }
        return !running;
    }

    /** Whether no call of {@code poll} is running, at the latest after {@code timeoutMs}. */
    synchronized boolean awaitIdle(long timeoutMs) throws InterruptedException {
        long deadline = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(timeoutMs);
        while (running && deadline - System.nanoTime() > 0) {
            TimeUnit.NANOSECONDS.timedWait(this, deadline - System.nanoTime());
        }
        return !running;
    }

    /** Runs the only part of a call that {@link #end} interrupts. An interrupted stage would reject a good record. */
    <T> T interruptibly(Callable<T> part) throws Exception {
        synchronized (this) {
            polling = Thread.currentThread();
        }
        try {
            return part.call();
        } finally {
            synchronized (this) {
                polling = null;
                Thread.interrupted();
            }
        }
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
