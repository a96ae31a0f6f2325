package levada.host.telemetry;

import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import levada.host.json.Json;
import levada.host.rpc.Peer;
import org.apache.kafka.common.metrics.KafkaMetric;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.metrics.PluginMetrics;
import org.apache.kafka.common.metrics.internals.PluginMetricsImpl;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** The {@link PluginMetrics} (KIP-877) of one object, created on first use. A task's numbers become gauges of its progress. */
public final class Gauges {
    private static final Logger LOG = LoggerFactory.getLogger(Gauges.class);
    private static final int MAX_GAUGES = 100;

    private final Peer task;
    private PluginMetrics pluginMetrics;
    private ScheduledExecutorService reporter;

    private Gauges(Peer task) {
        this.task = task;
    }

    public static Gauges ofTask(Peer task) {
        return new Gauges(task);
    }

    /** For connectors and stages, which have no progress. */
    public static Gauges unreported() {
        return new Gauges(null);
    }

    public synchronized PluginMetrics pluginMetrics() {
        if (pluginMetrics == null) {
            Metrics metrics = new Metrics();
            pluginMetrics = new PluginMetricsImpl(metrics, Map.of());
            if (task != null) {
                reporter = Executors.newSingleThreadScheduledExecutor();
                reporter.scheduleWithFixedDelay(() -> report(metrics), 1, 1, TimeUnit.SECONDS);
            }
        }
        return pluginMetrics;
    }

    public synchronized void close() {
        if (reporter != null) {
            reporter.shutdown();
        }
    }

    private void report(Metrics metrics) {
        List<Object> gauges = new ArrayList<>();
        for (KafkaMetric metric : metrics.metrics().values()) {
            if (gauges.size() < MAX_GAUGES && metric.metricName().group().equals("plugins") && read(metric) instanceof Number number
                    && Double.isFinite(number.doubleValue())) {
                gauges.add(Json.object("name", "plugin_" + metric.metricName().name().toLowerCase(Locale.ROOT),
                        "labels", metric.metricName().tags(),
                        "value", number instanceof Long ? number.longValue() : Math.round(number.doubleValue())));
            }
        }
        task.send("progress", "progress", Json.object("gauges", gauges));
    }

    private static Object read(KafkaMetric metric) {
        try {
            return metric.metricValue();
        } catch (RuntimeException e) {
            LOG.debug("cannot read the metric {}", metric.metricName(), e);
            return null;
        }
    }
}
