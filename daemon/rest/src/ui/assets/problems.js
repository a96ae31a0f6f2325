// Problems as the server explains them: what has happened, what that means for the data, and the recommended action.
import { path } from "./api.js";
import { counted, fill, h, say, withCode } from "./dom.js";
import { buttonsOf } from "./problem-buttons.js";
import { remedyBlock } from "./remedies.js";

/** Further problems are folded, so that the rest of the page stays within reach. */
const MAX_OPEN = 3;
/** The limits on the further tables or tasks of one problem, and on each of its folded lists. */
const MAX_DETAILS = 3;
const MAX_FOLDED = 50;

/** The first report that puts data or a database at risk. A healthy connector can have one. */
export const firstRisk = ({ problems = [] }) => problems.find(({ diagnostic }) => diagnostic.kind.impact !== "none");

function limited(all, limit, render) {
  return [all.slice(0, limit).map(render), all.length > limit && h("div", {}, `and ${all.length - limit} more`)];
}

function stepBlock({ instruction, command, sql, caution }) {
  if (!command && !sql) return h("div", {}, instruction);

  return [remedyBlock(instruction, sql ?? command, sql ? "Copy SQL" : "Copy command"), caution && h("strong", {}, caution)];
}

function choiceBlock(steps, context, isRecommended) {
  const buttons = buttonsOf(steps, context);
  if (isRecommended && buttons.flat().length === 1) buttons.flat()[0].classList.add("main");

  return h("div.choice", {}, steps.map((step, index) => [stepBlock(step), h("div.row", {}, buttons[index])]));
}

/** It stays open when the problem is drawn again, as it is each time that a duration in its text changes. */
function foldedPart({ connectors, action, alternatives, reports }, context) {
  const key = JSON.stringify([connectors, action, alternatives]);
  const onclick = () => context.unfolded.delete(key) || context.unfolded.add(key);

  return h("details", { open: context.unfolded.has(key) },
    h("summary", { onclick }, alternatives.length ? "Other choices and details" : "Details"),
    limited(alternatives, MAX_FOLDED, steps => choiceBlock(steps, context, false)),
    h("div.choice.small", {}, limited(reports, MAX_FOLDED,
      ({ connector, id, message }) => h("div", {}, h("code", {}, id), ` in ${connector}: `, withCode(message)))),
    h("div.row", {}, h("a.button", { href: path`#/connector/${connectors[0]}/log` }, "Show log")));
}

function problemItem(problem, context) {
  const { connectors, summary, details, consequence, action } = problem;
  const part = (title, ...content) => [h("dt", {}, title), h("dd", {}, content)];

  return h("li", {}, h("dl.explanation", {},
    part("Where", connectors.join(", ")),
    part("What happened", withCode(summary), limited(details, MAX_DETAILS, detail => h("div", {}, withCode(detail)))),
    part("Your data", consequence),
    part("What to do", choiceBlock(action, context, true), foldedPart(problem, context))));
}

/**
 * The `element` has the problems, and `notes` the findings that put nothing at risk. `update` takes a pipeline or a
 * connector's health. `resync`, if any, replaces the dialog that resynchronizes one table.
 */
export function problemSections({ refresh, resync }) {
  const context = { refresh, resync, unfolded: new Set() };
  const element = h("section.trouble.warn", { hidden: true, "aria-label": "Problems" });
  const more = h("details");
  const noteCount = h("summary");
  const noteList = h("div.trouble.note");
  const notes = h("details.gap.notes", { hidden: true }, noteCount, noteList);
  const list = problems => h("ul.problems", {}, problems.map(problem => problemItem(problem, context)));
  let shown = "";

  function update({ health, explanations = [] }) {
    element.classList.toggle("warn", !["FAILED", "STALLED"].includes(health));
    if (JSON.stringify(explanations) === shown) return;
    shown = JSON.stringify(explanations);

    const problems = explanations.filter(({ level }) => level !== "note");
    element.hidden = !problems.length;
    fill(more, h("summary", {}, counted(problems.length - MAX_OPEN, "more problem")), list(problems.slice(MAX_OPEN)));
    fill(element, h("h2", {}, counted(problems.length, "problem")), list(problems.slice(0, MAX_OPEN)), problems.length > MAX_OPEN && more);

    const minor = explanations.filter(({ level }) => level === "note");
    notes.hidden = !minor.length;
    say(noteCount, counted(minor.length, "minor finding"));
    fill(noteList, list(minor));
  }
  return { element, notes, update };
}
