/** Finds, loads and describes the plugin classes of one location on {@code plugin.path}. */
package levada.host.plugin;
