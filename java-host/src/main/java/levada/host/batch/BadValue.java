package levada.host.batch;

import org.apache.kafka.connect.errors.DataException;

/** A value that breaks the rules of Connect's data model, so that Kafka's converters for structured data reject it too. */
public final class BadValue extends DataException {
    private static final long serialVersionUID = 1;

    /** The parts of a record, each of which has its own converter. */
    public enum Part { KEY, VALUE, HEADER }

    private final boolean isForeign;
    private Part part;

    BadValue(String message, Throwable cause) {
        this(message, cause, false);
    }

    private BadValue(String message, Throwable cause, boolean isForeign) {
        super(message, cause);
        this.isForeign = isForeign;
    }

    static BadValue foreign(String message) {
        return new BadValue(message, null, true);
    }

    /** Why {@link BatchWriter#add} failed; null if that was a limit of batches. */
    public static BadValue of(DataException failure) {
        return failure.getCause() instanceof BadValue bad ? bad : null;
    }

    /** Whether its class has no place in the data model. Other bad values are dates or decimals that contradict their schema. */
    public boolean isForeign() {
        return isForeign;
    }

    public Part part() {
        return part;
    }

    BadValue inField(String name) {
        return new BadValue("field " + name + ": " + getMessage(), getCause(), isForeign);
    }

    BadValue in(Part where) {
        part = where;
        return this;
    }
}
