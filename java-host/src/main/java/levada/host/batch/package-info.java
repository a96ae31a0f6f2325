/** Connect records to and from the batch layout of docs/reference/plugin-abi.md. */
package levada.host.batch;
