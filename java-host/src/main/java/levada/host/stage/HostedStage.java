package levada.host.stage;

import levada.host.batch.BadValue;
import levada.host.batch.BatchReader;
import levada.host.batch.BatchWriter;
import levada.host.batch.Input;
import levada.host.batch.Output;
import levada.host.plugin.Kind;
import levada.host.plugin.Plugins;
import levada.host.rpc.Failure;
import levada.host.rpc.HostedObject;
import levada.host.rpc.Request;
import levada.host.rpc.Response;
import org.apache.kafka.connect.connector.ConnectRecord;
import org.apache.kafka.connect.errors.DataException;
import org.apache.kafka.connect.errors.RetriableException;

/** Serves the requests to a stage: a batch comes in, and an outcome for each record goes out. */
public final class HostedStage implements HostedObject {
    private static final int CHANGED = 0;
    private static final int TRUE = 1;
    private static final int DROPPED = 2;
    private static final int FAILED = 3;
    private static final int MAX_RESPONSE_BYTES = 16 << 20;

    private final Stage stage;
    private final boolean isPredicate;
    private final int maxResponseBytes;
    private final BatchReader reader = new BatchReader();

    public HostedStage(Plugins plugins, Kind kind, Request create, int maxDataBytes) {
        stage = Stage.create(plugins, kind, create.param("class").text(), create.param("config").strings(),
                create.param("is_key").isTrue());
        isPredicate = kind == Kind.PREDICATE;
        maxResponseBytes = Math.min(MAX_RESPONSE_BYTES, maxDataBytes / 4);
    }

    @Override
    public Response handle(Request request) {
        if (!request.method().equals("apply")) {
            throw request.unknown();
        }
        BatchReader.Records records = reader.open(new Input(request.data()));
        BatchWriter changed = records.isSink() ? BatchWriter.sink() : BatchWriter.source();
        Output out = new Output(4 + records.count()).i32(0);
        int count = 0;
        boolean proceed = true;
        while (proceed && count < records.count()) {
            proceed = applyToNext(records, changed, out) && out.size() + changed.size() < maxResponseBytes;
            count++;
        }
        out.patch(0, count);
        if (changed.recordCount() > 0) {
            changed.writeTo(out);
        }
        return new Response(null, out.view());
    }

    @Override
    public void release() throws Exception {
        stage.plugin().close();
    }

    /** Returns false after a retriable failure, so that a stateful plugin sees its records in order. */
    private boolean applyToNext(BatchReader.Records records, BatchWriter changed, Output outcomes) {
        ConnectRecord<?> result;
        try {
            result = stage.function().apply(records.next());
        } catch (Exception e) {
            return failed(e, outcomes);
        }
        if (result == null || isPredicate) {
            outcomes.u8(result == null ? DROPPED : TRUE);
            return true;
        }
        try {
            // Even the same object counts as changed: plugins modify headers and values in place.
            changed.add(result);
        } catch (DataException e) {
            // Kafka Connect may pass this record on, so errors.tolerance must not skip it.
            BadValue bad = BadValue.of(e);
            if (records.isSink() || bad == null || bad.isForeign()) {
                throw Failure.fatal(e.getMessage() + "; such values need a Java connector, with only transforms of Kafka or of jars"
                        + " between it and " + stage.plugin().getClass().getName(), e);
            }
            return failed(e, outcomes);
        }
        outcomes.u8(CHANGED);
        return true;
    }

    private static boolean failed(Exception error, Output outcomes) {
        Failure failure = Failure.of(error instanceof RetriableException ? Failure.Kind.RETRIABLE : Failure.Kind.DATA, error);
        outcomes.u8(FAILED).i32(failure.kind().ordinal() + 1).text(failure.getMessage()).text(failure.trace());
        return failure.kind() != Failure.Kind.RETRIABLE;
    }
}
