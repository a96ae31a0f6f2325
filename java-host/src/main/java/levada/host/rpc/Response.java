package levada.host.rpc;

import java.nio.ByteBuffer;

/** The result of a request: a value for {@link levada.host.json.Json#write}, and data. */
public record Response(Object result, ByteBuffer data) {
    static final ByteBuffer NO_DATA = ByteBuffer.allocate(0);
    public static final Response EMPTY = of(null);

    public static Response of(Object result) {
        return new Response(result, NO_DATA);
    }
}
