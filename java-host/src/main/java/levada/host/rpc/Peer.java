package levada.host.rpc;

import java.nio.ByteBuffer;
import java.util.Map;
import levada.host.json.Json;
import levada.host.json.JsonValue;

/** The node's side of one object: the target of that object's context calls. */
public record Peer(Connection connection, int object) {
    /** @param params alternating names and values */
    public JsonValue call(String method, Object... params) {
        return connection.call(object, method, Json.object(params), Response.NO_DATA);
    }

    public JsonValue callWithData(String method, Map<String, Object> params, ByteBuffer data) {
        return connection.call(object, method, params, data);
    }

    /** @param params alternating names and values */
    public void send(String method, Object... params) {
        connection.notify(object, method, Json.object(params));
    }

    public void raise(Throwable error) {
        connection.notify(object, "raise_error", Failure.of(error).toJson());
    }
}
