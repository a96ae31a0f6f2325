package levada.host.connector;

import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import levada.host.json.JsonValue;
import levada.host.plugin.Plugins;
import levada.host.rpc.Failure;
import levada.host.rpc.HostedObject;
import levada.host.rpc.Peer;
import levada.host.rpc.Request;
import levada.host.rpc.Response;
import levada.host.sink.HostedSinkTask;
import levada.host.source.HostedSourceTask;
import levada.host.stage.Chain;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.connect.connector.Connector;
import org.apache.kafka.connect.sink.SinkConnector;
import org.apache.kafka.connect.sink.SinkTask;
import org.apache.kafka.connect.source.ConnectorTransactionBoundaries;
import org.apache.kafka.connect.source.ExactlyOnceSupport;
import org.apache.kafka.connect.source.SourceConnector;
import org.apache.kafka.connect.source.SourceTask;

/** Serves the requests to a connector. */
public final class HostedConnector implements HostedObject {
    private static final String TASK_CLASS = "task.class";
    private static final long DEFAULT_STOP_TIMEOUT_MS = 5000;

    private final Plugins plugins;
    private final Connector connector;
    private final Peer peer;
    private boolean needsStop;

    public HostedConnector(Plugins plugins, String className, Peer peer) {
        this.plugins = plugins;
        this.connector = plugins.create(className, Connector.class);
        this.peer = peer;
    }

    /** A task, whose plugin object is created when it starts. */
    public HostedObject task(Peer taskPeer, Chain chain, JsonValue stopTimeoutMs) {
        if (connector instanceof SourceConnector) {
            return new HostedSourceTask(taskPeer, chain, stopTimeoutMs.longValueOr(DEFAULT_STOP_TIMEOUT_MS),
                    taskConfig -> createTask(taskConfig, SourceTask.class));
        }
        return new HostedSinkTask(taskPeer, chain, taskConfig -> createTask(taskConfig, SinkTask.class));
    }

    @Override
    public Response handle(Request request) {
        switch (request.method()) {
            case "start" -> start(request.param("config").strings());
            case "stop" -> release();
            default -> {
                return Response.of(query(request));
            }
        }
        return Response.EMPTY;
    }

    @Override
    public void release() {
        if (needsStop) {
            needsStop = false;
            connector.stop();
        }
    }

    private void start(Map<String, String> config) {
        plugins.registerJdbcDrivers();
        connector.initialize(new Context(peer));
        needsStop = true;
        connector.start(config);
    }

    private Object query(Request request) {
        return switch (request.method()) {
            case "task_configs" -> connector.taskConfigs(request.param("max_tasks").intValue()).stream().map(this::complete).toList();
            case "exactly_once_support" -> {
                ExactlyOnceSupport support = connector instanceof SourceConnector source
                        ? source.exactlyOnceSupport(request.param("config").strings())
                        : null;
                yield support == null ? null : support == ExactlyOnceSupport.SUPPORTED;
            }
            case "can_define_transaction_boundaries" -> connector instanceof SourceConnector source
                    && source.canDefineTransactionBoundaries(request.param("config").strings())
                            == ConnectorTransactionBoundaries.SUPPORTED;
            case "alter_offsets" -> alterOffsets(request.param("config").strings(), request.param("offsets").items());
            case "preview" -> null;
            default -> throw request.unknown();
        };
    }

    /** Adds the task's class, as Kafka Connect does, and drops null values, which the node cannot store. */
    private Map<String, String> complete(Map<String, String> taskConfig) {
        Map<String, String> complete = new LinkedHashMap<>(taskConfig);
        complete.values().removeIf(value -> value == null);
        complete.put(TASK_CLASS, connector.taskClass().getName());
        return complete;
    }

    /** The configuration names the class, since this connector may not be started. One that a native connector stored may not. */
    private <T> T createTask(Map<String, String> taskConfig, Class<T> baseType) {
        plugins.registerJdbcDrivers();
        String named = taskConfig.get(TASK_CLASS);
        return plugins.create(named != null && plugins.provides(named, baseType) ? named : connector.taskClass().getName(), baseType);
    }

    private boolean alterOffsets(Map<String, String> config, List<JsonValue> changes) {
        plugins.registerJdbcDrivers();
        try {
            return connector instanceof SourceConnector source
                    ? source.alterOffsets(config, sourceOffsets(changes))
                    : ((SinkConnector) connector).alterOffsets(config, sinkOffsets(changes));
        } catch (UnsupportedOperationException e) {
            throw Failure.config(connector.getClass().getName() + " does not support changing its offsets", e);
        }
    }

    private static Map<Map<String, ?>, Map<String, ?>> sourceOffsets(List<JsonValue> changes) {
        Map<Map<String, ?>, Map<String, ?>> offsets = new HashMap<>();
        for (JsonValue change : changes) {
            offsets.put(change.items().get(0).object(), change.items().get(1).object());
        }
        return offsets;
    }

    private static Map<TopicPartition, Long> sinkOffsets(List<JsonValue> changes) {
        Map<TopicPartition, Long> offsets = new HashMap<>();
        for (JsonValue change : changes) {
            JsonValue partition = change.items().get(0);
            JsonValue offset = change.items().get(1);
            offsets.put(new TopicPartition(partition.get("kafka_topic").text(), (int) number(partition.get("kafka_partition"))),
                    offset.isNull() ? null : number(offset.get("kafka_offset")));
        }
        return offsets;
    }

    /** Connect's REST interface also accepts these numbers as strings. */
    private static long number(JsonValue value) {
        return Long.parseLong(String.valueOf(value.value()));
    }
}
