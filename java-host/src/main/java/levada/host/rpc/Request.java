package levada.host.rpc;

import levada.host.json.JsonValue;

/** A request or a notification from the node. */
public record Request(int id, String method, int object, JsonValue params, byte[] data) {
    public JsonValue param(String name) {
        return params.get(name);
    }

    public Failure unknown() {
        return Failure.fatal("the Java host has no method " + method + " for object " + object, null);
    }
}
