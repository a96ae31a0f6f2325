package levada.host.sink;

import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import levada.host.json.Json;
import levada.host.rpc.Peer;
import levada.host.telemetry.Gauges;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.metrics.PluginMetrics;
import org.apache.kafka.connect.errors.IllegalWorkerStateException;
import org.apache.kafka.connect.sink.ErrantRecordReporter;
import org.apache.kafka.connect.sink.SinkTaskContext;

/** The context of a sink task. The reporter is null without a dead letter topic or {@code errors.log.enable}. */
record Context(Peer peer, Map<String, String> config, Assignment assigned, ErrantRecordReporter errantRecordReporter, Gauges gauges)
        implements SinkTaskContext {
    @Override
    public Map<String, String> configs() {
        return new LinkedHashMap<>(config);
    }

    @Override
    public void offset(Map<TopicPartition, Long> offsets) {
        offsets.forEach((partition, offset) -> {
            if (offset != null) {
                offset(partition, offset);
            }
        });
    }

    @Override
    public void offset(TopicPartition partition, long offset) {
        peer.call("seek", "topic", partition.topic(), "partition", partition.partition(), "offset", offset);
        assigned.moveTo(partition, offset);
    }

    @Override
    public void timeout(long timeoutMs) {
        if (timeoutMs > 0) {
            peer.send("set_retry_backoff", "backoff_ms", timeoutMs);
        }
    }

    @Override
    public Set<TopicPartition> assignment() {
        return assigned.partitions();
    }

    @Override
    public void pause(TopicPartition... partitions) {
        peer.call("pause", "partitions", describeAssigned(partitions));
    }

    @Override
    public void resume(TopicPartition... partitions) {
        peer.call("resume", "partitions", describeAssigned(partitions));
    }

    @Override
    public void requestCommit() {
        peer.send("request_commit");
    }

    @Override
    public PluginMetrics pluginMetrics() {
        return gauges.pluginMetrics();
    }

    private List<Map<String, Object>> describeAssigned(TopicPartition[] partitions) {
        if (!assignment().containsAll(Arrays.asList(partitions))) {
            throw new IllegalWorkerStateException("not all of " + Arrays.toString(partitions) + " are assigned to this task");
        }
        return Arrays.stream(partitions).map(each -> Json.object("topic", each.topic(), "partition", each.partition())).toList();
    }
}
