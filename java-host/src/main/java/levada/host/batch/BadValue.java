package levada.host.batch;

import org.apache.kafka.connect.errors.DataException;

/** A value that breaks the rules of Connect's data model, so that Kafka's converters for structured data reject it too. */
public final class BadValue extends DataException {
    private static final long serialVersionUID = 1;

    BadValue(String message, Throwable cause) {
        super(message, cause);
    }

    /** Whether {@link BatchWriter#add} failed because of such a value, and not because of a limit of batches. */
    public static boolean caused(DataException failure) {
        return failure.getCause() instanceof BadValue;
    }
}
