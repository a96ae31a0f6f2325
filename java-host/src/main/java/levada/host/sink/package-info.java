/** Runs a plugin's {@code SinkTask}. */
package levada.host.sink;
