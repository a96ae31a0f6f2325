package levada.host.plugin;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.MalformedURLException;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.charset.StandardCharsets;
import java.util.Collections;
import java.util.Enumeration;
import java.util.List;
import java.util.stream.Stream;
import org.apache.kafka.connect.mirror.MirrorClientConfig;

/** Looks in the plugin first, except for the types that the plugin must share with the host, and in other plugins last. */
final class PluginLoader extends URLClassLoader {
    private static final String CONNECT = "org.apache.kafka.connect.";
    private static final String SERVICES = "META-INF/services/";

    /** The host's copy wins. A class that the host lacks still comes from the plugin. */
    private static final List<String> SHARED =
            List.of("java.", "javax.", "org.w3c.dom.", "org.xml.sax.", "org.ietf.jgss.", "org.slf4j.", "org.apache.kafka.");

    /** Kafka's own plugins and a library of its worker, of which a location may bring another version. */
    private static final List<String> REPLACEABLE = List.of(CONNECT + "transforms.", CONNECT + "json.", CONNECT + "file.",
            CONNECT + "mirror.", CONNECT + "converters.", "javax.activation.");

    /** The interfaces that lie in the packages of Kafka's own plugins. */
    private static final List<String> INTERFACES =
            List.of(CONNECT + "transforms.Transformation", CONNECT + "transforms.predicates.Predicate");

    static {
        registerAsParallelCapable();
    }

    private final PluginPath others;

    PluginLoader(Location location, PluginPath others) {
        super(new URL[0], PluginLoader.class.getClassLoader());
        this.others = others;
        for (var entry : location.classPath()) {
            try {
                addURL(entry.toUri().toURL());
            } catch (MalformedURLException e) {
                throw new UncheckedIOException(e);
            }
        }
        // MirrorMaker's connectors use package-private members of its client library, which needs the same loader for that.
        if (findResource("org/apache/kafka/connect/mirror/MirrorConnectorConfig.class") != null) {
            addURL(MirrorClientConfig.class.getProtectionDomain().getCodeSource().getLocation());
        }
    }

    @Override
    protected Class<?> loadClass(String name, boolean resolve) throws ClassNotFoundException {
        try {
            return loadWithoutOthers(name);
        } catch (ClassNotFoundException missing) {
            Plugins other = others.providing(name);
            if (other == null) {
                throw missing;
            }
            return ((PluginLoader) other.loader()).loadWithoutOthers(name);
        }
    }

    private Class<?> loadWithoutOthers(String name) throws ClassNotFoundException {
        if (isShared(name)) {
            return super.loadClass(name, false);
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
        Stream<URL> inherited = getParent().resources(name);
        if (name.startsWith(SERVICES) && isOwn(name.substring(SERVICES.length()))) {
            // The host's providers implement the host's copy of this service, so ServiceLoader would fail on them.
            inherited = inherited.filter(this::listsOnlyOwnClasses);
        }
        return Collections.enumeration(Stream.concat(own, inherited).toList());
    }

    private boolean listsOnlyOwnClasses(URL providers) {
        try (InputStream in = providers.openStream()) {
            return new String(in.readAllBytes(), StandardCharsets.UTF_8).lines()
                    .map(line -> line.replaceFirst("#.*", "").strip())
                    .allMatch(name -> name.isEmpty() || isOwn(name));
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    private boolean isOwn(String className) {
        return !isShared(className) && findResource(className.replace('.', '/') + ".class") != null;
    }

    private static boolean isShared(String name) {
        return INTERFACES.contains(name) || startsWithAny(name, SHARED) && !startsWithAny(name, REPLACEABLE);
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
