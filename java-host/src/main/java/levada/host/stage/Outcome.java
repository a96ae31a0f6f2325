package levada.host.stage;

import java.util.Map;
import levada.host.json.Json;
import levada.host.rpc.Failure;
import org.apache.kafka.connect.connector.ConnectRecord;

/** What a {@link Chain} has made of a record. Both members are null if a transform dropped it. */
public record Outcome(ConnectRecord<?> record, Rejection rejection) {
    /** A failure to which the node applies {@code errors.tolerance}. */
    public record Rejection(String stage, String className, Failure failure) {
        public Map<String, Object> toJson() {
            return Json.object("stage", stage, "class", className, "error", failure.toJson());
        }
    }
}
