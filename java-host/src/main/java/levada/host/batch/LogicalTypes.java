package levada.host.batch;

import java.math.BigDecimal;
import java.math.RoundingMode;
import org.apache.kafka.connect.data.Date;
import org.apache.kafka.connect.data.Decimal;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.Time;
import org.apache.kafka.connect.data.Timestamp;

/** Converts between Java's objects for Decimal, Date, Time and Timestamp and the base types that a batch holds. */
final class LogicalTypes {
    private static final long DAY_MS = 86_400_000;

    private LogicalTypes() {}

    /** The schema that a logical value needs when its record gives none; null for other values. */
    static Schema infer(Object value) {
        if (value instanceof BigDecimal decimal) {
            return Decimal.schema(decimal.scale());
        }
        return value instanceof java.util.Date ? Timestamp.SCHEMA : null;
    }

    static Object toBase(Schema schema, Object value) {
        String name = schema == null ? null : schema.name();
        if (value instanceof BigDecimal decimal && Decimal.LOGICAL_NAME.equals(name)) {
            return unscaled(schema, decimal);
        }
        if (value instanceof java.util.Date date) {
            long millis = date.getTime();
            if (Timestamp.LOGICAL_NAME.equals(name)) {
                return millis;
            }
            if (Date.LOGICAL_NAME.equals(name)) {
                if (millis % DAY_MS != 0) {
                    throw new BadValue("a Date value has a time of day", null);
                }
                return Math.toIntExact(millis / DAY_MS);
            }
            if (Time.LOGICAL_NAME.equals(name)) {
                if (millis < 0 || millis > DAY_MS) {
                    throw new BadValue("a Time value has a date", null);
                }
                return (int) millis;
            }
        }
        throw BadValue.foreign("a " + value.getClass().getName() + " is not a Connect value"
                + (schema == null ? " without a schema" : " of " + schema));
    }

    static Object fromInt32(Schema schema, int value) {
        if (isNamed(schema, Date.LOGICAL_NAME)) {
            return new java.util.Date(value * DAY_MS);
        }
        return isNamed(schema, Time.LOGICAL_NAME) ? new java.util.Date(value) : (Object) value;
    }

    static Object fromInt64(Schema schema, long value) {
        return isNamed(schema, Timestamp.LOGICAL_NAME) ? new java.util.Date(value) : (Object) value;
    }

    static Object fromBytes(Schema schema, byte[] value) {
        return isNamed(schema, Decimal.LOGICAL_NAME) ? Decimal.toLogical(schema, value) : value;
    }

    private static boolean isNamed(Schema schema, String name) {
        return schema != null && name.equals(schema.name());
    }

    private static byte[] unscaled(Schema schema, BigDecimal value) {
        String scale = schema.parameters() == null ? null : schema.parameters().get(Decimal.SCALE_FIELD);
        try {
            return value.setScale(Integer.parseInt(scale), RoundingMode.UNNECESSARY).unscaledValue().toByteArray();
        } catch (ArithmeticException | NumberFormatException e) {
            throw new BadValue("a Decimal value of scale " + value.scale() + " does not fit its schema's scale " + scale, e);
        }
    }
}
