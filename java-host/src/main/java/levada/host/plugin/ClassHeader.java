package levada.host.plugin;

import java.io.ByteArrayInputStream;
import java.io.DataInputStream;
import java.io.IOException;
import java.lang.reflect.Modifier;
import java.nio.BufferUnderflowException;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.List;

/** The name and supertypes of a class, read from its class file (JVMS 4.1) without loading it. */
record ClassHeader(String name, boolean isPublicAndConcrete, List<String> supertypes) {
    private static final int MAGIC = 0xcafebabe;

    static ClassHeader parse(byte[] classFile) throws IOException {
        try {
            ByteBuffer in = ByteBuffer.wrap(classFile);
            if (in.getInt() != MAGIC) {
                throw new IOException("not a class file");
            }
            int[] pool = readConstantPool(in.position(8));
            int access = in.getChar();
            String name = className(in, pool, in.getChar());
            List<String> supertypes = new ArrayList<>(2);
            int superclass = in.getChar();
            if (superclass != 0) {
                supertypes.add(className(in, pool, superclass));
            }
            for (int i = in.getChar(); i > 0; i--) {
                supertypes.add(className(in, pool, in.getChar()));
            }
            return new ClassHeader(name, Modifier.isPublic(access) && !Modifier.isAbstract(access), supertypes);
        } catch (BufferUnderflowException | IndexOutOfBoundsException | IllegalArgumentException e) {
            throw new IOException("the class file is truncated", e);
        }
    }

    /** Returns the position of each constant's data. */
    private static int[] readConstantPool(ByteBuffer in) throws IOException {
        int[] positions = new int[in.getChar()];
        for (int i = 1; i < positions.length; i++) {
            int tag = in.get();
            positions[i] = in.position();
            int size = switch (tag) {
                case 1 -> 2 + in.getChar(in.position());
                case 7, 8, 16, 19, 20 -> 2;
                case 15 -> 3;
                case 3, 4, 9, 10, 11, 12, 17, 18 -> 4;
                case 5, 6 -> 8;
                default -> throw new IOException("unknown constant tag " + tag);
            };
            in.position(in.position() + size);
            if (tag == 5 || tag == 6) {
                i++; // A long or a double takes two entries.
            }
        }
        return positions;
    }

    private static String className(ByteBuffer in, int[] pool, int index) throws IOException {
        int start = pool[in.getChar(pool[index])];
        return new DataInputStream(new ByteArrayInputStream(in.array(), start, in.limit() - start)).readUTF().replace('/', '.');
    }
}
