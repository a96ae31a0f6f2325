/** Connect records to and from the batch layout of connector-api/src/abi/batch.rs. */
package levada.host.batch;
