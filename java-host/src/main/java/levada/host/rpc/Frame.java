package levada.host.rpc;

import java.io.DataInputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;

/** One message on the socket. */
record Frame(int type, int id, byte[] head, ByteBuffer data) {
    static final int REQUEST = 1;
    static final int NOTIFICATION = 2;
    static final int RESULT = 3;
    static final int ERROR = 4;
    static final int MAX_HEAD_BYTES = 64 << 20;

    private static final int HEADER_BYTES = 16;
    /** The JDK copies each read and write through native memory of the same size. */
    private static final int CHUNK_BYTES = 256 << 10;

    /** @throws java.io.EOFException when the node has closed the socket */
    static Frame read(DataInputStream in, int maxDataBytes) throws IOException {
        ByteBuffer header = ByteBuffer.wrap(read(in, HEADER_BYTES, HEADER_BYTES)).order(ByteOrder.LITTLE_ENDIAN);
        int type = header.getInt();
        if (type < REQUEST || type > ERROR) {
            throw new IOException("a frame has the unknown type " + type);
        }
        int id = header.getInt();
        byte[] head = read(in, header.getInt(), MAX_HEAD_BYTES);
        return new Frame(type, id, head, ByteBuffer.wrap(read(in, header.getInt(), maxDataBytes)));
    }

    void write(OutputStream out) throws IOException {
        ByteBuffer start = ByteBuffer.allocate(HEADER_BYTES + head.length).order(ByteOrder.LITTLE_ENDIAN);
        out.write(start.putInt(type).putInt(id).putInt(head.length).putInt(data.remaining()).put(head).array());
        for (int at = data.position(); at < data.limit(); at += CHUNK_BYTES) {
            out.write(data.array(), at, Math.min(CHUNK_BYTES, data.limit() - at));
        }
    }

    private static byte[] read(DataInputStream in, int length, int limit) throws IOException {
        if (length < 0 || length > limit) {
            throw new IOException("a frame has a part of " + Integer.toUnsignedString(length) + " bytes; the limit is " + limit);
        }
        byte[] bytes = new byte[length];
        for (int at = 0; at < length; at += CHUNK_BYTES) {
            in.readFully(bytes, at, Math.min(CHUNK_BYTES, length - at));
        }
        return bytes;
    }
}
