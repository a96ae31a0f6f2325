package levada.host.sink;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import levada.host.batch.BatchReader;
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
import levada.host.telemetry.Gauges;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.connect.errors.RetriableException;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.sink.SinkTask;

/** Serves the requests to a sink task. */
public final class HostedSinkTask implements HostedObject {
    /** Sinks act on time in {@code put}, for example to rotate files, so they get empty batches. */
    private static final long IDLE_PUT_INTERVAL_MS = 1000;

    private final Peer peer;
    private final Chain chain;
    private final Function<Map<String, String>, SinkTask> factory;
    private final Gauges gauges;
    private final Reporter reporter;
    private final Assignment assignment = new Assignment();
    private final BatchReader reader = new BatchReader();
    private SinkTask task;
    private Commits commits;
    /** The batch that the node will send again; or null. */
    private Delivery retried;
    private boolean needsStop;

    public HostedSinkTask(Peer peer, Chain chain, Function<Map<String, String>, SinkTask> factory) {
        this.peer = peer;
        this.chain = chain;
        this.factory = factory;
        gauges = Gauges.ofTask(peer);
        reporter = new Reporter(peer);
    }

    @Override
    public Response handle(Request request) {
        switch (request.method()) {
            case "start" -> {
                start(request.param("config").strings(), request.param("has_error_reporter").isTrue());
                return Response.of(Json.object("version", Plugins.version(task::version), "idle_put_interval_ms", IDLE_PUT_INTERVAL_MS));
            }
            case "open" -> open(request.param("added").items());
            case "put" -> put(request.data());
            case "pre_commit" -> {
                return Response.of(preCommit(request.param("consumed").items()));
            }
            case "committed" -> commits.committed();
            case "close" -> close(request.param("partitions").items().stream().map(HostedSinkTask::partition).toList());
            case "stop" -> stop();
            case "suspend" -> {
                // Java has no such call.
            }
            default -> throw request.unknown();
        }
        return Response.EMPTY;
    }

    @Override
    public void release() {
        try {
            stop();
        } finally {
            chain.close();
            reporter.close();
            gauges.close();
        }
    }

    private void start(Map<String, String> config, boolean hasReporter) {
        task = factory.apply(config);
        chain.openForSink();
        Context context = new Context(peer, config, assignment, hasReporter ? reporter : null, gauges);
        commits = new Commits(task, context);
        task.initialize(context);
        needsStop = true;
        task.start(new LinkedHashMap<>(config));
    }

    private void open(List<JsonValue> positions) {
        List<TopicPartition> added = new ArrayList<>();
        for (JsonValue position : positions) {
            JsonValue offset = position.get("offset");
            added.add(partition(position));
            assignment.add(partition(position), offset.isNull() ? null : offset.longValue());
        }
        if (!added.isEmpty()) {
            task.open(added);
        }
    }

    private void put(byte[] data) {
        Delivery delivery = retried != null && retried.isOf(data) ? retried : decode(data);
        retried = null;
        try {
            task.put(delivery.records(reporter));
        } catch (RetriableException e) {
            retried = delivery;
            reporter.throwIfNotTolerated();
            throw Failure.of(Failure.Kind.RETRIABLE, e);
        }
        reporter.throwIfNotTolerated();
    }

    private Delivery decode(byte[] data) {
        BatchReader.Records batch = reader.open(new Input(data));
        List<SinkRecord> records = new ArrayList<>(batch.count());
        for (int i = 0; i < batch.count(); i++) {
            records.add((SinkRecord) batch.next());
        }
        assignment.delivering(records);
        return new Delivery(data, records, chain);
    }

    private List<Object> preCommit(List<JsonValue> positions) {
        Map<TopicPartition, Long> consumed = new HashMap<>();
        positions.forEach(position -> consumed.put(partition(position), position.get("offset").longValue()));
        List<Object> wanted = commits.preCommit(consumed);
        reporter.throwIfNotTolerated();
        return wanted;
    }

    private void close(List<TopicPartition> partitions) {
        retried = null;
        try {
            if (!partitions.isEmpty()) {
                task.close(new ArrayList<>(partitions));
            }
        } finally {
            assignment.remove(partitions);
        }
    }

    private void stop() {
        if (needsStop) {
            needsStop = false;
            try {
                // After a failure the node closes nothing, but Kafka Connect does, and sinks release their files there.
                close(List.copyOf(assignment.partitions()));
            } finally {
                task.stop();
            }
        }
    }

    private static TopicPartition partition(JsonValue json) {
        return new TopicPartition(json.get("topic").text(), json.get("partition").intValue());
    }
}
