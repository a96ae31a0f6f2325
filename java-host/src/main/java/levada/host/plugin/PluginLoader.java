package levada.host.plugin;

import java.io.IOException;
import java.net.MalformedURLException;
import java.net.URL;
import java.net.URLClassLoader;
import java.util.Collections;
import java.util.Enumeration;
import java.util.List;
import java.util.stream.Stream;

/** Looks in the plugin first, except for the types that the plugin must share with the host. */
final class PluginLoader extends URLClassLoader {
    private static final String CONNECT = "org.apache.kafka.connect.";

    /** The host's copy wins. A class that the host lacks still comes from the plugin. */
    private static final List<String> SHARED =
            List.of("java.", "javax.", "org.w3c.dom.", "org.xml.sax.", "org.ietf.jgss.", "org.slf4j.", "org.apache.kafka.");

    /** Kafka's own plugins, of which a location may bring another version. */
    private static final List<String> KAFKA_PLUGINS = List.of(CONNECT + "transforms.", CONNECT + "json.", CONNECT + "file.",
            CONNECT + "mirror.", CONNECT + "converters.");

    /** The interfaces that lie in the packages of Kafka's own plugins. */
    private static final List<String> INTERFACES =
            List.of(CONNECT + "transforms.Transformation", CONNECT + "transforms.predicates.Predicate");

    static {
        registerAsParallelCapable();
    }

    PluginLoader(Location location) throws MalformedURLException {
        super(new URL[0], PluginLoader.class.getClassLoader());
        for (var entry : location.classPath()) {
            addURL(entry.toUri().toURL());
        }
    }

    @Override
    protected Class<?> loadClass(String name, boolean resolve) throws ClassNotFoundException {
        if (isShared(name)) {
            return super.loadClass(name, resolve);
        }
        synchronized (getClassLoadingLock(name)) {
            Class<?> loaded = findLoadedClass(name);
            try {
                return loaded != null ? loaded : findClass(name);
            } catch (ClassNotFoundException notInPlugin) {
                return getParent().loadClass(name);
            }
        }
    }

    @Override
    public URL getResource(String name) {
        URL own = findResource(name);
        return own != null ? own : getParent().getResource(name);
    }

    @Override
    public Enumeration<URL> getResources(String name) throws IOException {
        Stream<URL> own = Collections.list(findResources(name)).stream();
        return Collections.enumeration(Stream.concat(own, getParent().resources(name)).toList());
    }

    private static boolean isShared(String name) {
        return INTERFACES.contains(name) || startsWithAny(name, SHARED) && !startsWithAny(name, KAFKA_PLUGINS);
    }

    private static boolean startsWithAny(String name, List<String> prefixes) {
        for (String prefix : prefixes) {
            if (name.startsWith(prefix)) {
                return true;
            }
        }
        return false;
    }
}
