// Up to when a pipeline's targets have the data of its source.
import { clock, count, counted, duration } from "./dom.js";

function arrival({ totals, sinks }) {
  const { active, complete, current_as_of_ms: untilMs } = totals;
  if (!complete) return {};
  if (complete < active) return { sentence: `Not known to be complete: ${count(active - complete)} of ${count(active)} tables.` };

  // A report may not name the tables that the source cannot capture.
  const known = sinks.filter(sink => sink.current_as_of_ms).map(sink => sink.name);
  if (!known.length) return { sentence: "Not every selected table is known to be complete." };

  const ageMs = totals.age_ms + totals.surveyed_ms_ago;
  const where = known.length < sinks.length ? ` in ${known.join(", ")}` : "";
  const subject = active === 1 ? "The table is" : `All ${counted(active, "table")} are`;
  return { untilMs, ageMs, where, sentence: `${subject} complete${where} until ${clock(untilMs)}, ${duration(ageMs)} ago.` };
}

/** `untilMs`, its `ageMs` and `where` if all tables are complete, and the `sentence` that says so or why not. All may be missing. */
export function completeness(pipeline) {
  const { failing_views: failing } = pipeline.totals;
  if (!failing) return arrival(pipeline);

  return { sentence: `${failing === 1 ? "The view of 1 table fails" : `The views of ${count(failing)} tables fail`}, because a file is gone.` };
}
