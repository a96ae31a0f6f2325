package levada.host.plugin;

import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import levada.host.json.JsonValue;
import levada.host.rpc.Failure;

/** The Java plugins of the node. Each gets its class loader when one of its classes is first needed. Thread-safe. */
public final class PluginPath {
    private record Entry(Location location, String revision) {}

    private final Map<String, Entry> byPath = new HashMap<>();
    private final Map<String, Entry> byClass = new HashMap<>();
    private final Map<Entry, Plugins> opened = new HashMap<>();
    private final Plugins kafka = new Plugins(new Location(Path.of("the Java host"), List.of()), this);
    private Path ownPath;
    private Plugins own;

    /** Opens the plugin for which this JVM was started. */
    public synchronized Plugins own(Location location) {
        ownPath = location.path();
        own = new Plugins(location, this);
        return own;
    }

    /** Handles the request {@code plugins}. */
    public synchronized void update(List<JsonValue> plugins) {
        byPath.clear();
        byClass.clear();
        for (JsonValue plugin : plugins) {
            Entry entry = new Entry(Location.of(plugin), plugin.get("revision").text());
            byPath.put(plugin.get("location").text(), entry);
            plugin.get("classes").items().forEach(name -> byClass.put(name.text(), entry));
        }
    }

    /** @param location null for the classes of Kafka that the host provides */
    public synchronized Plugins at(String location) {
        if (location == null) {
            return kafka;
        }
        Entry entry = byPath.get(location);
        if (entry == null) {
            throw Failure.config(location + " is no longer in plugin.path; restart the connector", null);
        }
        return open(entry);
    }

    /** The plugin that has this connector, transform, predicate or converter; or null. As in Kafka Connect, other classes are private. */
    synchronized Plugins providing(String className) {
        Entry entry = byClass.get(className);
        return entry == null ? null : open(entry);
    }

    private Plugins open(Entry entry) {
        return entry.location().path().equals(ownPath) ? own : opened.computeIfAbsent(entry, key -> new Plugins(key.location(), this));
    }
}
