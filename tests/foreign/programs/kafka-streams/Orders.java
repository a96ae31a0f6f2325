import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/**
 * Orders BOOTSTRAP TOPIC STATE_DIRECTORY MODE...: reads a topic of change events in JSON, with one application for each mode.
 * Each prints its mode, and then the operation and the id of an event, or why it has failed.
 */
public class Orders {
    private static final ObjectMapper JSON = new ObjectMapper();

    public static void main(String[] args) throws Exception {
        for (int i = 3; i < args.length; i++) {
            start(args[0], args[1], args[2], args[i]);
        }
        Thread.currentThread().join();
    }

    private static void start(String bootstrap, String topic, String directory, String mode) {
        var builder = new StreamsBuilder();
        var changes = switch (mode) {
            case "stream" -> builder.<String, String>stream(topic).mapValues(Orders::describe);
            case "filtered" -> builder.<String, String>stream(topic).filter((key, value) -> value != null).mapValues(Orders::describe);
            case "table" -> builder.<String, String>table(topic, Materialized.as(Stores.inMemoryKeyValueStore("rows")))
                .mapValues(Orders::describe).toStream();
            default -> throw new IllegalArgumentException(mode);
        };
        changes.foreach((key, change) -> System.out.println(mode + " " + change));

        var config = new Properties();
        config.put("application.id", topic + "-" + mode);
        config.put("bootstrap.servers", bootstrap);
        config.put("isolation.level", "read_committed");
        config.put("state.dir", directory);
        config.put("statestore.cache.max.bytes", 0);
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);

        var streams = new KafkaStreams(builder.build(), config);
        streams.setUncaughtExceptionHandler(error -> {
            System.out.println(mode + " failed: " + error.getCause().getClass().getSimpleName());
            return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
        });
        streams.start();
    }

    private static String describe(String value) {
        try {
            JsonNode event = JSON.readTree(value).get("payload");
            return event.get("op").asText() + event.at("/after/id").asText();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
