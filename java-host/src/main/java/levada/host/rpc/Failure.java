package levada.host.rpc;

import java.io.PrintWriter;
import java.io.StringWriter;
import java.net.SocketException;
import java.net.SocketTimeoutException;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import levada.host.json.Json;
import org.apache.kafka.common.config.ConfigException;
import org.apache.kafka.connect.errors.ConnectException;
import org.apache.kafka.connect.errors.DataException;
import org.apache.kafka.connect.errors.RetriableException;

/** An error of the protocol. Its cause, if it has one, provides the stack trace. */
public final class Failure extends ConnectException {
    private static final long serialVersionUID = 1;
    private static final int MAX_MESSAGE_CHARS = 4096;
    private static final int MAX_TRACE_CHARS = 16_000;
    private static final int MAX_CAUSES = 32;
    /** The standard's connection exceptions, and a PostgreSQL server that stops, has crashed or is starting. */
    private static final List<String> UNREACHABLE_SQL_STATES = List.of("08", "57P01", "57P02", "57P03");

    /** The order is that of the status numbers, which start at 1. */
    public enum Kind { CONFIG, RETRIABLE, DATA, FATAL, CANCELLED }

    private final Kind kind;

    Failure(Kind kind, String message, Throwable cause) {
        super(shorten(message, MAX_MESSAGE_CHARS), cause);
        this.kind = kind;
    }

    public static Failure config(String message, Throwable cause) {
        return new Failure(Kind.CONFIG, message, cause);
    }

    public static Failure fatal(String message, Throwable cause) {
        return new Failure(Kind.FATAL, message, cause);
    }

    /** A plugin's exception, from a call that Kafka Connect does not retry. */
    public static Failure of(Throwable error) {
        if (error instanceof Failure failure) {
            return failure;
        }
        Kind kind = error instanceof ConfigException ? Kind.CONFIG : error instanceof DataException ? Kind.DATA : Kind.FATAL;
        return of(kind, error);
    }

    public static Failure of(Kind kind, Throwable error) {
        List<Throwable> chain = chain(error);
        String root = chain.get(chain.size() - 1).toString();
        String message = error instanceof ConfigException ? String.valueOf(error.getMessage()) : error.toString();
        if (chain.size() > 1 && !message.contains(root)) {
            message += "; caused by " + root;
        }
        if (error instanceof ClassCastException && message.contains("org.apache.kafka.connect.runtime.")) {
            message += "; this plugin needs the internals of Apache Connect's worker: run it there, against Levada's broker";
        }
        return new Failure(kind, message, error);
    }

    /** Whether Kafka Connect would repeat the {@code poll} that threw this. */
    public static boolean isRetriable(Throwable error) {
        return error instanceof RetriableException || error instanceof org.apache.kafka.common.errors.RetriableException;
    }

    public static String stackTrace(Throwable error) {
        StringWriter trace = new StringWriter();
        error.printStackTrace(new PrintWriter(trace));
        return shorten(trace.toString().stripTrailing(), MAX_TRACE_CHARS);
    }

    /** Removes the middle, since a trace ends with its root cause. */
    public static String shorten(String text, int limit) {
        return text.length() <= limit ? text : text.substring(0, limit / 2) + " [...] " + text.substring(text.length() - limit / 2);
    }

    public Kind kind() {
        return kind;
    }

    /** Empty without a cause. */
    public String trace() {
        return getCause() == null ? "" : stackTrace(getCause());
    }

    public Map<String, Object> toJson() {
        Map<String, Object> json = Json.object("kind", kind.name().toLowerCase(Locale.ROOT), "message", getMessage());
        if (getCause() != null) {
            json.put("trace", trace());
        }
        if (kind == Kind.FATAL) {
            // A retriable cause lets the restart policy restart the task.
            chain(this).stream().filter(Failure::isTransient).findFirst().ifPresent(cause -> json.put("causes",
                    List.of(Json.object("kind", "retriable", "message", shorten(cause.toString(), MAX_MESSAGE_CHARS)))));
        }
        return json;
    }

    private static boolean isTransient(Throwable error) {
        return isRetriable(error) || isUnreachable(error) || error instanceof Failure failure && failure.kind == Kind.RETRIABLE;
    }

    /** Plugins such as Debezium throw no {@code RetriableException} if their server is down while the task starts or writes. */
    private static boolean isUnreachable(Throwable error) {
        if (error instanceof SQLException sql && sql.getSQLState() != null) {
            return UNREACHABLE_SQL_STATES.stream().anyMatch(sql.getSQLState()::startsWith);
        }
        return error instanceof SocketException || error instanceof SocketTimeoutException;
    }

    private static List<Throwable> chain(Throwable error) {
        List<Throwable> chain = new ArrayList<>();
        for (Throwable cause = error; cause != null && chain.size() < MAX_CAUSES; cause = cause.getCause()) {
            chain.add(cause);
        }
        return chain;
    }
}
