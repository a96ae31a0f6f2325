package levada.host.rpc;

import java.io.BufferedInputStream;
import java.io.DataInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import levada.host.json.Json;
import levada.host.json.JsonValue;

/** The socket to the node, with requests in both directions. Thread-safe. */
public final class Connection {
    private static final int MAX_UNANSWERED = 1024;

    private final DataInputStream in;
    private final OutputStream out;
    private final Map<Integer, CompletableFuture<Frame>> unanswered = new ConcurrentHashMap<>();
    private final Semaphore slots = new Semaphore(MAX_UNANSWERED);
    private final AtomicInteger lastId = new AtomicInteger();
    private volatile int maxDataBytes = 256 << 20;

    public Connection(InputStream in, OutputStream out) {
        this.in = new DataInputStream(new BufferedInputStream(in));
        this.out = out;
    }

    public int maxDataBytes() {
        return maxDataBytes;
    }

    public void setMaxDataBytes(int bytes) {
        maxDataBytes = bytes;
    }

    /** Reads until the socket closes or fails. Neither consumer may wait for plugin code or for a write. */
    public void serve(Consumer<Request> requests, Consumer<Request> notifications) throws IOException {
        while (true) {
            Frame frame = Frame.read(in, maxDataBytes);
            switch (frame.type()) {
                case Frame.REQUEST -> requests.accept(toRequest(frame));
                case Frame.NOTIFICATION -> notifications.accept(toRequest(frame));
                default -> {
                    CompletableFuture<Frame> caller = unanswered.remove(frame.id());
                    if (caller == null) {
                        throw new IOException("response " + frame.id() + " has no request");
                    }
                    caller.complete(frame);
                }
            }
        }
    }

    public void respond(Request request, Response response) {
        send(Frame.RESULT, request.id(), response.result(), response.data());
    }

    public void reject(Request request, Failure failure) {
        send(Frame.ERROR, request.id(), failure.toJson(), Response.NO_DATA);
    }

    public void notify(int object, String method, Map<String, Object> params) {
        send(Frame.NOTIFICATION, 0, Json.object("method", method, "object", object, "params", params), Response.NO_DATA);
    }

    /** Waits for the response, also when interrupted: the node responds or closes the socket. */
    JsonValue call(int object, String method, Map<String, Object> params, ByteBuffer data) {
        int id = lastId.updateAndGet(last -> last % Integer.MAX_VALUE + 1);
        CompletableFuture<Frame> response = new CompletableFuture<>();
        slots.acquireUninterruptibly();
        try {
            unanswered.put(id, response);
            send(Frame.REQUEST, id, Json.object("method", method, "object", object, "params", params), data);
            Frame frame = response.join();
            JsonValue head = Json.parse(frame.head());
            if (frame.type() == Frame.ERROR) {
                throw toFailure(head);
            }
            return head;
        } finally {
            unanswered.remove(id);
            slots.release();
        }
    }

    private void send(int type, int id, Object head, ByteBuffer data) {
        Frame frame = new Frame(type, id, Json.write(head), data);
        if (frame.head().length > Frame.MAX_HEAD_BYTES || data.remaining() > maxDataBytes) {
            throw Failure.fatal("a message of " + ((long) frame.head().length + data.remaining())
                    + " bytes is too large for the plugin protocol", null);
        }
        synchronized (out) {
            try {
                frame.write(out);
            } catch (IOException e) {
                // The node is gone, and a partial frame cannot be completed.
                Runtime.getRuntime().halt(1);
            }
        }
    }

    private static Request toRequest(Frame frame) {
        JsonValue head = Json.parse(frame.head());
        int object = head.get("object").isNull() ? 0 : head.get("object").intValue();
        return new Request(frame.id(), head.get("method").text(), object, head.get("params"), frame.data().array());
    }

    private static Failure toFailure(JsonValue error) {
        StringBuilder message = new StringBuilder(error.get("message").textOr(""));
        error.get("causes").items().forEach(cause -> message.append(": ").append(cause.get("message").textOr("")));
        Failure.Kind kind = Arrays.stream(Failure.Kind.values())
                .filter(known -> known.name().equalsIgnoreCase(error.get("kind").textOr("")))
                .findFirst()
                .orElse(Failure.Kind.FATAL);
        return new Failure(kind, message.toString(), null);
    }
}
