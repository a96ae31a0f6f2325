package levada.host.connector;

import levada.host.rpc.Peer;
import levada.host.source.OffsetReader;
import levada.host.telemetry.Gauges;
import org.apache.kafka.common.metrics.PluginMetrics;
import org.apache.kafka.connect.sink.SinkConnectorContext;
import org.apache.kafka.connect.source.SourceConnectorContext;
import org.apache.kafka.connect.storage.OffsetStorageReader;

/** The context of a source or sink connector. */
final class Context implements SourceConnectorContext, SinkConnectorContext {
    private final Peer peer;
    private final Gauges gauges = Gauges.unreported();

    Context(Peer peer) {
        this.peer = peer;
    }

    @Override
    public void requestTaskReconfiguration() {
        peer.send("request_task_reconfiguration");
    }

    @Override
    public void raiseError(Exception error) {
        peer.raise(error);
    }

    @Override
    public PluginMetrics pluginMetrics() {
        return gauges.pluginMetrics();
    }

    @Override
    public OffsetStorageReader offsetStorageReader() {
        return new OffsetReader(peer);
    }
}
