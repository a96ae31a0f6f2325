package levada.host.plugin;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import levada.host.json.JsonValue;

/** An archive or a directory on {@code plugin.path}, whose classes share one class loader. */
public record Location(Path path, List<Path> classPath) {
    /** Reads the members {@code location} and {@code class_path}. */
    public static Location of(JsonValue json) {
        return new Location(Path.of(json.get("location").text()),
                json.get("class_path").items().stream().map(entry -> Path.of(entry.text())).toList());
    }

    /** How to add a class that is missing here. */
    String adviceForMissingClass() {
        if (Files.isRegularFile(path)) {
            return "a jar that lies directly in a directory of plugin.path cannot see the jars beside it: move the plugin's jars into"
                    + " one subdirectory, or name the parent directory in plugin.path";
        }
        return "add the jar that contains it to " + path;
    }
}
