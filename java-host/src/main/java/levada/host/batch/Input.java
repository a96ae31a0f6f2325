package levada.host.batch;

import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.nio.charset.StandardCharsets;
import java.util.List;
import org.apache.kafka.connect.errors.ConnectException;

/** A position in little-endian bytes. Every length is checked before memory is allocated for it. */
public final class Input {
    private final ByteBuffer buffer;

    public Input(byte[] bytes) {
        buffer = ByteBuffer.wrap(bytes).order(ByteOrder.LITTLE_ENDIAN);
    }

    public int position() {
        return buffer.position();
    }

    public int remaining() {
        return buffer.remaining();
    }

    public int u8() {
        return require(1).get() & 0xff;
    }

    public short i16() {
        return require(2).getShort();
    }

    public int i32() {
        return require(4).getInt();
    }

    public long i64() {
        return require(8).getLong();
    }

    /** A length, or the count of a list whose items have at least one byte each. */
    public int count() {
        int count = i32();
        require(count);
        return count;
    }

    public byte[] bytes() {
        byte[] bytes = new byte[count()];
        buffer.get(bytes);
        return bytes;
    }

    public String text() {
        int length = count();
        String text = new String(buffer.array(), position(), length, StandardCharsets.UTF_8);
        buffer.position(position() + length);
        return text;
    }

    /** Reads an index and returns that item of {@code table}, or null for none. */
    <T> T lookup(List<T> table) {
        int index = i32();
        if (index < Layout.NONE || index >= table.size()) {
            throw malformed("an index is out of range");
        }
        return index == Layout.NONE ? null : table.get(index);
    }

    /** Reads the length of a part and returns where the part ends. */
    int enter() {
        int length = count();
        return position() + length;
    }

    /** Skips what a later version of the layout has appended to a part. */
    void leave(int end) {
        if (position() > end) {
            throw malformed("a part is longer than its length");
        }
        buffer.position(end);
    }

    ConnectException malformed(String reason) {
        return new ConnectException("the record batch is malformed at byte " + position() + ": " + reason);
    }

    private ByteBuffer require(int bytes) {
        if (bytes < 0 || bytes > buffer.remaining()) {
            throw malformed("it is truncated");
        }
        return buffer;
    }
}
