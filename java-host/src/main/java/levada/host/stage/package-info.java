/** Runs a plugin's transformations, predicates, converters and header converters. */
package levada.host.stage;
