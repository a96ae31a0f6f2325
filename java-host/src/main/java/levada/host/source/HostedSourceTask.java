package levada.host.source;

import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.function.Function;
import levada.host.batch.Input;
import levada.host.json.Json;
import levada.host.json.JsonValue;
import levada.host.plugin.Plugins;
import levada.host.rpc.Failure;
import levada.host.rpc.HostedObject;
import levada.host.rpc.Peer;
import levada.host.rpc.Request;
import levada.host.rpc.Response;
import levada.host.stage.Chain;
import levada.host.stage.Outcome;
import levada.host.telemetry.DebeziumMonitor;
import levada.host.telemetry.Gauges;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;

/**
 * Serves the requests to a source task. As in Kafka Connect, {@code start}, {@code poll} and {@code stop} share one thread, and
 * {@code commitRecord} and {@code commit} come from another.
 */
public final class HostedSourceTask implements HostedObject {
    /** How long a cumulative {@code commit} waits for a running {@code poll}, which may have received records already. */
    private static final long COMMIT_POLL_TIMEOUT_MS = 1000;
    private static final long FULL_WAIT_MS = 10;

    private final Peer peer;
    private final Chain chain;
    /** How long a stopping task may stay in {@code poll}. The node then allows more time to write and commit. */
    private final long lastPollTimeoutMs;
    private final Function<Map<String, String>, SourceTask> factory;
    private final Gauges gauges;
    private final ExecutorService taskThread;
    private final Poller poller;
    private final OffsetReader offsets;
    private SourceTask task;
    private Transactions transactions;
    private Acknowledgements acknowledgements;
    private DebeziumMonitor monitor;
    /** The polled records that a stage is to retry, and their progress; or null. */
    private List<SourceRecord> polled;
    private volatile Chain.Run run;
    private boolean isCommitDue;
    private boolean needsStop;

    public HostedSourceTask(Peer peer, Chain chain, long stopTimeoutMs, Function<Map<String, String>, SourceTask> factory) {
        this.peer = peer;
        this.chain = chain;
        lastPollTimeoutMs = stopTimeoutMs;
        this.factory = factory;
        gauges = Gauges.ofTask(peer);
        taskThread = Executors.newSingleThreadExecutor(work -> new Thread(work, "levada-source-task-" + peer.object()));
        offsets = new OffsetReader(peer);
        poller = new Poller(taskThread, this::pollTask);
    }

    @Override
    public Response handle(Request request) throws InterruptedException {
        switch (request.method()) {
            case "start" -> {
                onTaskThread(() -> start(request.param("config").strings()));
                return Response.of(Json.object("version", Plugins.version(task::version)));
            }
            case "poll" -> {
                return request.param("last").isTrue() ? respond(poller.last(lastPollTimeoutMs)) : poll(request.param("max_wait_ms").longValue());
            }
            case "records_committed" -> {
                acknowledgements.recordsCommitted(
                        request.param("topics").items().stream().map(JsonValue::text).toList(), new Input(request.data()));
                commitIfDue();
            }
            case "offsets_flushed" -> {
                isCommitDue = true;
                commitIfDue();
            }
            case "stop" -> stop();
            case "acknowledged", "committed", "suspend" -> {
                // Java has no such calls.
            }
            default -> throw request.unknown();
        }
        return Response.EMPTY;
    }

    @Override
    public void cancel() {
        poller.cancel();
    }

    @Override
    public void release() throws InterruptedException {
        try {
            stop();
        } finally {
            taskThread.shutdownNow();
            chain.close();
            gauges.close();
        }
    }

    private void start(Map<String, String> config) {
        task = factory.apply(config);
        chain.openForSource();
        transactions = peer.call("define_transactions").isTrue() ? new Transactions() : null;
        acknowledgements = new Acknowledgements(task, transactions != null);
        if (acknowledgements.areWanted() && !peer.call("request_record_metadata").isTrue()) {
            throw Failure.fatal("this runtime does not report committed records, which " + task.getClass().getName() + " needs", null);
        }
        task.initialize(new Context(config, offsets, transactions, gauges));
        needsStop = true;
        task.start(new LinkedHashMap<>(config));
        monitor = DebeziumMonitor.start(task, config, peer);
    }

    private Response poll(long maxWaitMs) throws InterruptedException {
        if (acknowledgements.isFull() || isCommitDue && poller.isDrained() && run == null) {
            Thread.sleep(Math.min(maxWaitMs, FULL_WAIT_MS));
            return Response.EMPTY;
        }
        return respond(poller.next(maxWaitMs));
    }

    private Response respond(PolledBatch batch) {
        if (batch == null) {
            return Response.EMPTY;
        }
        acknowledgements.retain(batch);
        return batch.toResponse();
    }

    private List<PolledBatch> pollTask() throws Exception {
        if (run == null) {
            polled = new ArrayList<>(Objects.requireNonNullElse(poller.interruptibly(task::poll), List.of()));
            acknowledgements.polled(polled.size());
            run = chain.begin(polled);
        }
        List<Outcome> outcomes = run.finish();
        List<SourceRecord> records = polled;
        run = null;
        polled = null;
        return PolledBatch.encode(records, outcomes, chain, offsets, transactions, peer.connection().maxDataBytes() / 4);
    }

    /** A crash loses the records that are not written yet, so a cumulative commit must not cover them. */
    private void commitIfDue() throws InterruptedException {
        if (!isCommitDue) {
            return;
        }
        if (acknowledgements.isCumulative()) {
            if (!acknowledgements.hasUncommitted()) {
                poller.awaitIdle(COMMIT_POLL_TIMEOUT_MS);
            }
            if (acknowledgements.hasUncommitted()) {
                return;
            }
        }
        isCommitDue = false;
        acknowledgements.offsetsFlushed();
    }

    private void stop() throws InterruptedException {
        if (!needsStop) {
            return;
        }
        needsStop = false;
        if (monitor != null) {
            monitor.close();
        }
        if (poller.end(lastPollTimeoutMs)) {
            onTaskThread(task::stop);
        } else {
            // The API allows this, and some tasks end their poll only when they are stopped.
            taskThread.shutdownNow();
            task.stop();
        }
    }

    private void onTaskThread(Runnable call) throws InterruptedException {
        try {
            taskThread.submit(call).get();
        } catch (ExecutionException e) {
            throw Failure.of(e.getCause());
        }
    }
}
