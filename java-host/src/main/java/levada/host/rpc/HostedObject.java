package levada.host.rpc;

/** A connector, a task or a stage. Its requests run one at a time, on a thread of its own. */
public interface HostedObject {
    Response handle(Request request) throws Exception;

    /** The task must stop. Called by the thread that reads frames, so it must not block or run plugin code. */
    default void cancel() {}

    /** The last call, whether or not the object was started or stopped. */
    void release() throws Exception;
}
