/** The frames, requests and errors of docs/reference/plugin-protocol.md. */
package levada.host.rpc;
