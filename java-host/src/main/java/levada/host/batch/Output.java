package levada.host.batch;

import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import org.apache.kafka.connect.errors.DataException;

/** A growing little-endian buffer. */
public final class Output {
    private static final int MAX_BYTES = 1 << 30;

    private ByteBuffer buffer;

    public Output(int capacity) {
        buffer = ByteBuffer.allocate(capacity).order(ByteOrder.LITTLE_ENDIAN);
    }

    public int size() {
        return buffer.position();
    }

    /** Discards what was written after the first {@code size} bytes. */
    public void truncate(int size) {
        buffer.position(size);
    }

    public Output u8(int value) {
        reserve(1).put((byte) value);
        return this;
    }

    public Output i16(int value) {
        reserve(2).putShort((short) value);
        return this;
    }

    public Output i32(int value) {
        reserve(4).putInt(value);
        return this;
    }

    public Output i64(long value) {
        reserve(8).putLong(value);
        return this;
    }

    public Output text(String text) {
        return bytes(text.getBytes(StandardCharsets.UTF_8));
    }

    /** Writes the length and the bytes. */
    public Output bytes(byte[] bytes) {
        reserve(4L + bytes.length).putInt(bytes.length).put(bytes);
        return this;
    }

    /** Writes the remaining bytes without their length, and leaves the position of {@code bytes} unchanged. */
    public Output raw(ByteBuffer bytes) {
        reserve(bytes.remaining()).put(bytes.duplicate());
        return this;
    }

    /** Overwrites four bytes, for a length or count that is known later. */
    public void patch(int position, int value) {
        buffer.putInt(position, value);
    }

    /** What was written, without a copy. */
    public ByteBuffer view() {
        return ByteBuffer.wrap(buffer.array(), 0, size());
    }

    private ByteBuffer reserve(long bytes) {
        if (buffer.remaining() < bytes) {
            grow(size() + bytes);
        }
        return buffer;
    }

    private void grow(long needed) {
        if (needed > MAX_BYTES) {
            throw new DataException("a record is larger than " + MAX_BYTES + " bytes");
        }
        int capacity = (int) Math.min(MAX_BYTES, Math.max(needed, 2L * buffer.capacity()));
        buffer = ByteBuffer.wrap(Arrays.copyOf(buffer.array(), capacity)).order(ByteOrder.LITTLE_ENDIAN).position(size());
    }
}
