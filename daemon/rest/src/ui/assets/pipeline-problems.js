// A pipeline's problems, each with its cause and the buttons of its remedies.
import { counted, fill, h, say, withCode } from "./dom.js";
import { path, post, put } from "./api.js";
import { problemItems } from "./problems.js";
import { applyButton, remedyBlock } from "./remedies.js";

/** Further problems are folded, so that the rest of the page stays within reach. */
const MAX_OPEN = 4;

/** The causes of a connector's health, and its findings that put data or a database at risk. */
function problemsOf({ name, health, causes, problems }) {
  const all = problems.map((problem, index) => ({ ...problem, connector: name, health, isCause: index < causes.length }));
  return all.filter(({ isCause, diagnostic }) => isCause || diagnostic.kind.impact !== "none");
}

/** `button` creates a button that runs an action, and `resync` opens the dialog for a table if the source has tables. */
export function problemsSection({ button, resync }) {
  const element = h("section.trouble.warn", { hidden: true, "aria-label": "Problems" }), more = h("details");

  function item({ id, actions, dismissible, diagnostic, connector, health, isCause, table }) {
    const { kind, message, remedies } = diagnostic;
    const isStopped = isCause && (kind.name === "table_stopped" || ["FAILED", "STALLED"].includes(health));
    const offered = remedies.map(({ fix }) => fix?.resync).find(one => one?.tables.one);
    const resyncTable = resync && (offered?.tables.one ?? (!remedies.length && table));
    return h("li", {}, h("strong", {}, table ?? diagnostic.table ?? connector), h("div", {}, withCode(message)),
      remedies.map((one, index) => one.fix?.resync?.tables.one ? h("div.remedy.sentence", {}, `${one.instruction} a resynchronization.`)
        : remedyBlock(one.instruction, actions[index], one.action.sql ? "Copy SQL" : "Copy command")),
      h("div.row", {},
        remedies.map(one => applyButton(one)),
        isStopped && button("operate", "Retry now", () => post(`${path`/connectors/${connector}/restart`}?includeTasks=true`)),
        resyncTable && button("admin", "Resynchronize…", () => resync(resyncTable, offered?.max_deletes)),
        dismissible && button("operate", "Dismiss", () => put(path`/v1/connectors/${connector}/dismissals/${id}`)),
        h("a.button", { href: path`#/connector/${connector}/log` }, "Show log")));
  }

  let shown = "";
  /** A health that could not be read is null, and the pipeline's causes then explain it. */
  function update(pipeline, healths) {
    const tableOf = ({ topic, table }) => pipeline.tables.find(one => topic ? one.topic === topic : one.table === table)?.table;
    const problems = healths.filter(Boolean).flatMap(problemsOf).map(one => ({ ...one, table: tableOf(one.diagnostic) }));
    const unread = healths.includes(null) ? pipeline.causes : [], text = JSON.stringify([problems, unread]);
    element.classList.toggle("warn", !["FAILED", "STALLED"].includes(pipeline.health));
    if (text === shown) return;
    shown = text;
    const items = unread.length ? unread.map(cause => h("li", {}, cause)) : problems.sort((a, b) => b.isCause - a.isCause).map(item);
    element.hidden = !items.length;
    fill(more, h("summary", {}, counted(items.length - MAX_OPEN, "more problem")), h("ul.problems", {}, items.slice(MAX_OPEN)));
    fill(element, h("h2", {}, counted(items.length, "problem")), h("ul.problems", {}, items.slice(0, MAX_OPEN)), items.length > MAX_OPEN && more);
  }
  return { element, update };
}

/** The other findings, which put nothing at risk, folded. `update` takes the connectors' healths. */
export function notesSection(refresh) {
  const summary = h("summary");
  const lists = h("div.trouble.note");
  const element = h("details.gap", { hidden: true }, summary, lists);
  let shown = "";

  function update(healths) {
    const isNote = ({ diagnostic }) => diagnostic.kind.impact === "none";
    const all = healths.filter(Boolean)
      .map(({ name, causes, problems }) => ({ name, notes: problems.slice(causes.length).filter(isNote) }))
      .filter(({ notes }) => notes.length);
    if (JSON.stringify(all) === shown) return;

    shown = JSON.stringify(all);
    element.hidden = !all.length;
    say(summary, counted(all.flatMap(({ notes }) => notes).length, "minor finding"));
    fill(lists, all.map(({ name, notes }) => [h("h2", {}, name), h("ul", {}, problemItems(notes, { name, refresh }))]));
  }
  return { element, update };
}
