package levada.host.telemetry;

import java.lang.management.ManagementFactory;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import javax.management.JMException;
import javax.management.MBeanServer;
import javax.management.ObjectName;
import levada.host.json.Json;
import levada.host.rpc.Peer;
import org.apache.kafka.connect.source.SourceTask;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Reports a Debezium task that has lost its database. Debezium reconnects without failing a call, and shows that only through JMX. */
public final class DebeziumMonitor {
    private static final Logger LOG = LoggerFactory.getLogger(DebeziumMonitor.class);
    private static final String BASE_TASK = "io.debezium.connector.common.BaseSourceTask";
    /** A task that was connected counts as disconnected after this many checks, one each second. */
    private static final int TOLERATED_CHECKS = 3;

    private final Peer peer;
    /** Only the connectors with several tasks have one. */
    private final String taskId;
    private final ScheduledExecutorService timer = Executors.newSingleThreadScheduledExecutor();
    private boolean wasConnected;
    private boolean hadMetrics;
    private long failedChecks;

    private DebeziumMonitor(Peer peer, String taskId) {
        this.peer = peer;
        this.taskId = taskId;
    }

    /** Null unless the task is Debezium's. */
    public static DebeziumMonitor start(SourceTask task, Map<String, String> config, Peer peer) {
        for (Class<?> type = task.getClass(); type != null; type = type.getSuperclass()) {
            if (type.getName().equals(BASE_TASK)) {
                DebeziumMonitor monitor = new DebeziumMonitor(peer, config.getOrDefault("task.id", config.get("mongodb.task.id")));
                monitor.timer.scheduleWithFixedDelay(monitor::check, 1, 1, TimeUnit.SECONDS);
                return monitor;
            }
        }
        return null;
    }

    public void close() {
        timer.shutdown();
    }

    private void check() {
        boolean isWorking;
        try {
            isWorking = isWorking();
        } catch (JMException | RuntimeException e) {
            LOG.debug("cannot read Debezium's metrics", e);
            return;
        }
        if (isWorking && failedChecks >= TOLERATED_CHECKS) {
            peer.send("problems", "problems", List.of());
        }
        failedChecks = isWorking ? 0 : failedChecks + 1;
        if (failedChecks == TOLERATED_CHECKS) {
            peer.send("problems", "problems", List.of(Json.object("severity", "stalled",
                    "text", "Debezium is not connected to its database and keeps trying; check that the server is running and reachable")));
        }
    }

    private boolean isWorking() throws JMException {
        List<Object> connected = attributes("streaming", "Connected");
        List<Object> snapshots = attributes("snapshot", "SnapshotRunning");
        boolean isConnected = !connected.isEmpty() && !connected.contains(false);
        wasConnected = wasConnected || isConnected || hasStreamed();
        boolean hasMetrics = !connected.isEmpty() || !snapshots.isEmpty();
        hadMetrics |= hasMetrics;
        // Debezium is not connected before it streams, which it may never do. It unregisters its metrics while it waits to restart.
        return isConnected || snapshots.contains(true) || !wasConnected && hasMetrics == hadMetrics;
    }

    /** A connection can begin and end between two checks, and then only its events show that it existed. */
    private boolean hasStreamed() throws JMException {
        return attributes("streaming", "TotalNumberOfEventsSeen").stream()
                .anyMatch(count -> count instanceof Long events && events > 0);
    }

    private List<Object> attributes(String context, String attribute) throws JMException {
        MBeanServer server = ManagementFactory.getPlatformMBeanServer();
        List<Object> values = new ArrayList<>();
        for (ObjectName name : server.queryNames(new ObjectName("debezium.*:type=connector-metrics,context=" + context + ",*"), null)) {
            String task = name.getKeyProperty("task");
            if (task == null || taskId == null || task.equals(taskId)) {
                values.add(server.getAttribute(name, attribute));
            }
        }
        return values;
    }
}
