// The preview of a configuration: its first records as read, after each transform, and as they would be written.
import { counted, fill, h, pretty, state } from "./dom.js";
import { callText } from "./api.js";
import { diffLines } from "./diff.js";
import { differences, parseExact, stringify } from "./json.js";

const OUTCOMES = { changed: "good", failed: "bad", dropped: "warn" };

/** Shows the preview in `place`, until the configuration on its page is edited. */
export async function preview(place, name, config) {
  const body = h("div.pad.detail", {}, h("p.soft", { role: "status" }, "Reading the first records…"));
  const heading = h("h2", { tabindex: "-1" }, "Preview");
  const close = h("button.quiet", { type: "button", onclick: () => fill(place) }, "Close");
  fill(place, h("section.card.preview", { "aria-label": "Preview" },
    h("header", {}, heading, h("span.soft.grow", {}, "Nothing is created or written."), close), body));

  const page = place.closest("main");
  page.addEventListener("input", function end({ target }) {
    if (target.type === "search" || target.type === "checkbox") return;
    page.removeEventListener("input", end);
    fill(place);
  });

  heading.focus({ preventScroll: true });
  window.scrollTo(0, 0);
  try {
    fill(body, result(parseExact(await callText("POST", "/v1/preview", JSON.stringify({ name: name || undefined, config })))));
  } catch (error) {
    fill(body, h("p.finding.error", { role: "alert" }, error.message));
  }
}

const result = ({ records, writes, notes, truncated }) => [
  h("p.soft", { role: "status" }, records.length ? counted(records.length, "record") : "No records were found.", truncated && " (stopped at the preview's limit)"),
  notes.map(note => h("p.finding.warning", {}, note)),
  records.map(record),
  writes.length > 0 && [h("h3", {}, "What would be written"), writes.map(write)],
];

const block = (label, text) => h("pre.sunk", { tabindex: "0", role: "group", "aria-label": label }, text);
const failure = error => error && h("p.finding.error", {}, error);

/** A record without the members that it does not use. */
const shown = record => pretty(stringify(Object.fromEntries(Object.entries(record).filter(([name, value]) =>
  name === "value" || (value !== null && !(name === "headers" && !value.length))))));

function record({ input, steps, output, error }, index) {
  let previous = input;
  const step = ({ transform, type, outcome, record, error }) => {
    const changes = record && previous ? differences(previous, record) : [];
    previous = record ?? previous;
    return h("li", {}, h("div.row", {}, h("strong", {}, transform), h("span.soft.small", {}, type.split(".").at(-1)), state(outcome, OUTCOMES[outcome])),
      h("div.changes", {}, diffLines(changes)), failure(error));
  };
  const outcome = error ? state("failed", "bad") : output ? state(output.topic ?? "written", "good") : state("dropped", "warn");
  return h("details", { open: index === 0 },
    h("summary.clip", {}, `Record ${index + 1} `, outcome, " ", h("span.mono", {}, stringify((output ?? input)?.value ?? null).slice(0, 300))),
    h("div.stages", {},
      input && h("div", {}, h("h3", {}, "As read"), block("As read", shown(input))),
      steps.length > 0 && h("div", {}, h("h3", {}, "Transforms"), h("ol.steps", {}, steps.map(step))),
      output && h("div", {}, h("h3", {}, "Output"), block("Output", shown(output)))),
    !steps.some(step => step.error === error) && failure(error));
}

const write = ({ records, target, detail, error }) => h("div", {},
  h("div.row", {}, h("strong.mono", {}, target), records.length > 0 && h("span.soft.small", {}, `${records.length === 1 ? "record" : "records"} ${records.map(index => Number(index) + 1).join(", ")}`)),
  detail && block(target, detail), failure(error));
