// Starts and follows the verifications of a pipeline's targets. A sink's own page lists the rows that differ.
import { get, isAdmin, path, post } from "./api.js";
import { ago, count, counted } from "./dom.js";

const routeOf = name => path`/v1/connectors/${name}/verifications`;

export const verifiableSinks = ({ source, sinks }) => sinks.filter(sink => source?.can_verify && sink.can_verify);

export function verifications() {
  /** The last report of each sink; null if it has none. */
  const reports = new Map();

  return {
    async start(pipeline) {
      const start = async ({ name }) => reports.set(name, await post(routeOf(name), { source: pipeline.source.name }));
      await Promise.all(verifiableSinks(pipeline).map(start));
    },

    /** A report has all tables, so it is read again only while its run lasts. */
    async poll(pipeline, signal) {
      const isOpen = ({ name }) => !reports.has(name) || reports.get(name)?.state === "running";
      const read = async ({ name }) => reports.set(name, await get(routeOf(name), signal).catch(() => null));
      if (isAdmin()) await Promise.all(verifiableSinks(pipeline).filter(isOpen).map(read));
    },

    /** One line about a sink's running or last verification, if it has one. */
    describe({ name, verification: last, unverified_tables: unverified }) {
      const report = reports.get(name);
      if (report?.state === "running") return `Verifying: ${count(report.rows_read)} rows read`;
      if (!last) return null;

      // A table that differed loses its result when it is written again.
      if (last.verdict === "equal" && unverified) return `Verified ${ago(last.finished_ms)} ago: ${counted(unverified, "table")} without a result`;

      const reason = report?.finished_ms === last.finished_ms && report.reason ? ` (${report.reason})` : "";
      return `Verified ${ago(last.finished_ms)} ago: ${last.verdict.replace("_", " ")}${reason}`;
    },
  };
}
