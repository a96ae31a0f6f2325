/** Forwards the logs and metrics of plugins to the node. */
package levada.host.telemetry;
