package levada.host;

import java.io.EOFException;
import java.io.FileDescriptor;
import java.io.FileInputStream;
import java.io.FileOutputStream;
import java.io.InputStream;
import levada.host.rpc.Connection;

/** The process that a Levada node starts for Kafka Connect plugin jars. Descriptor 0 is its socket to the node. */
public final class Main {
    private Main() {}

    public static void main(String[] arguments) {
        // Streams, because a plugin's interrupt would close a channel.
        Connection connection = new Connection(new FileInputStream(FileDescriptor.in), new FileOutputStream(FileDescriptor.in));
        System.setIn(InputStream.nullInputStream());
        int status = 0;
        try {
            new Host(connection).serve();
        } catch (EOFException closed) {
            // The node has no more use for this process.
        } catch (Throwable e) {
            System.err.println("levada-java-host: the connection to the node failed: " + e);
            status = 1;
        }
        // A plugin's threads must not keep the process alive. The node kills it if a shutdown hook hangs.
        System.exit(status);
    }
}
