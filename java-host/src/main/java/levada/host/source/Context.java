package levada.host.source;

import java.util.LinkedHashMap;
import java.util.Map;
import levada.host.telemetry.Gauges;
import org.apache.kafka.common.metrics.PluginMetrics;
import org.apache.kafka.connect.source.SourceTaskContext;
import org.apache.kafka.connect.source.TransactionContext;
import org.apache.kafka.connect.storage.OffsetStorageReader;

/** The context of a source task. The transaction context is null unless {@code transaction.boundary=connector}. */
record Context(Map<String, String> config, OffsetStorageReader offsetStorageReader, TransactionContext transactionContext,
        Gauges gauges) implements SourceTaskContext {
    @Override
    public Map<String, String> configs() {
        return new LinkedHashMap<>(config);
    }

    @Override
    public PluginMetrics pluginMetrics() {
        return gauges.pluginMetrics();
    }
}
