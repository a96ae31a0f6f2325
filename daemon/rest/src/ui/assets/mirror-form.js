// What the forms that create and edit a mirror share: its settings, and the list of the checks' findings.
import { choice, duration, field, h, state } from "./dom.js";
import { HIDDEN } from "./draft.js";
import { remedyBlock } from "./remedies.js";

const RULES = [
  ["exclude_tables", "Excluded tables", "public\\.sessions"],
  ["exclude_columns", "Excluded columns", "public\\.people\\.tax_id"],
  ["mask_columns", "Masked columns", "public\\.people\\.email"],
];
const INTERVALS = [["0", "In the background"], ["3600000", "Every hour"], ["86400000", "Every day"], ["604800000", "Every week"]];

const area = (placeholder, values = []) => h("textarea.short", { placeholder, spellcheck: "false" }, values.join("\n"));
const lines = control => control.value.split("\n").map(line => line.trim()).filter(Boolean);

function keys(control) {
  return Object.fromEntries(lines(control).map(line => {
    const at = line.indexOf("=");
    if (at < 1) throw new Error("Write each key as KEY=VALUE.");
    return [line.slice(0, at).trim(), line.slice(at + 1).trim() || null];
  }));
}

/** A line with a secret loses its `=`, so that it is rejected until the user has entered it again. */
function withoutSecrets(text) {
  const isSuspect = line => /password|secret|token|credential|authorization|key|salt|sas|:\/\//i.test(line);
  const hidden = line => `${line.split(/[=\s]/)[0].replace(/salt\..*/i, "salt.")} ${HIDDEN}`;

  // A line without a key may continue a secret.
  const saved = line => !line.includes("=") ? line && HIDDEN : isSuspect(line) ? hidden(line) : line;
  return text.split("\n").map(saved).join("\n");
}

/** The fields of a mirror's settings. `changes` returns those that differ from the `stored` ones. */
export function settingsFields(stored = {}) {
  const rules = RULES.map(([key, name, example]) => ({ key, name, control: area(`For example ${example}`, stored[key]) }));
  const now = String(stored.verify_interval_ms ?? 0);
  const interval = choice(INTERVALS.some(([value]) => value === now) ? INTERVALS : [...INTERVALS, [now, `Every ${duration(Number(now))}`]], now);
  const source = area("KEY=VALUE"), sink = area("KEY=VALUE");
  return {
    elements: [
      rules.map(({ name, control }) => field(name, control)),
      h("p.soft.small", {}, "Write one regular expression on each line. It must match the whole name."),
      field("Verify the copy", interval),
      h("details", {}, h("summary", {}, "Connector keys"), h("div.detail", {}, field("Keys of the source", source), field("Keys of the sink", sink),
        h("p.soft.small", {}, "An empty value removes a key. Other keys stay as they are."))),
    ],
    keepIn(saved) {
      for (const { key, control } of rules) saved.keep(key, control);
      saved.keep("interval", interval);
      saved.keep("source_config", source, withoutSecrets);
      saved.keep("sink_config", sink, withoutSecrets);
    },
    changes: () => ({
      ...Object.fromEntries(rules.filter(({ control }) => control.value !== control.defaultValue).map(({ key, control }) => [key, lines(control)])),
      ...interval.value !== now && { verify_interval_ms: Number(interval.value) },
      source_config: keys(source), sink_config: keys(sink),
    }),
  };
}

/** Each finding with its SQL. Each of the `sides` without an error is listed as ready. */
export function checkList(findings, sides = []) {
  const item = (verdict, side, ...content) => h("li", {}, verdict, h("strong.sentence", {}, side), h("div", {}, content));
  const found = findings.map(one => item(one.is_error ? state("Error", "bad") : state("Note"), one.side, one.summary,
    one.remedies.filter(({ action }) => action.sql).map(({ instruction, action }) => remedyBlock(instruction, action.sql, "Copy SQL"))));
  const ready = sides.filter(side => !findings.some(one => one.side === side && one.is_error));
  return h("ul.checks", { "aria-label": "Checks" }, found, ready.map(side => item(state("Ready", "good"), side, "No check has failed.")));
}
