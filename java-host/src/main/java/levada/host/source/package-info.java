/** Runs a plugin's {@code SourceTask}. */
package levada.host.source;
