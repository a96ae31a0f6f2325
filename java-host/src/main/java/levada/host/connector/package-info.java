/** Runs and validates a plugin's {@code Connector}. */
package levada.host.connector;
