// The last step of a wizard, which says in plain words what will be read, hidden and written.
import { path } from "./api.js";
import { curlCommands } from "./commands.js";
import { breakable, counted, fill, h, withCode } from "./dom.js";
import { paged } from "./pager.js";

const FATES = { excluded: "is left out", masked: "is masked" };

const list = (items, line) => paged(h("ul.effects", { tabindex: "0" }), items, item => h("li", {}, line(item)));
const part = (title, ...content) => h("section.pad", { "aria-label": title }, h("h3", {}, title), content);

/** An end's system, and what was entered for it. */
const place = end => h("dl.pairs", {},
  [["System", end.system.title], ...end.entered].map(([name, value]) => [h("dt", {}, name), h("dd", {}, value)]));

/** The `read` and `hidden` parts of a review, for the selected tables with the states of their columns. */
export function tablesSummary(tables, followsNew) {
  const hidden = tables.flatMap(({ table, columns }) =>
    Object.entries(columns).filter(([, state]) => state !== "clear").map(([column, state]) => [`${table}.${column}`, state]));

  const later = followsNew && " Tables that are created later are read too.";
  return {
    read: [
      h("p", {}, `All rows of ${counted(tables.length, "table")}, and then each change.`, later),
      list(tables, ({ table }) => breakable(table)),
    ],
    hidden: hidden.length
      ? [list(hidden, ([column, state]) => [breakable(column), ` ${FATES[state]}`]), h("p", {}, "All other columns arrive in clear.")]
      : h("p", {}, "Nothing. Every column arrives in clear."),
  };
}

/**
 * `summarize` returns what is `read` and `hidden`, and `create` creates the connectors.
 * A wizard without a source extends a pipeline that runs.
 */
export function reviewStep(wizard, { action, summarize, create }) {
  const { source, sink } = wizard;
  const ends = [source, sink].filter(Boolean);
  const content = h("div.stack");

  function notesOf(end) {
    // The sink's topics appear only once the source runs.
    const findings = end.findings.filter(({ key }) => !source || !["topics", "topics.regex"].includes(key));
    const title = finding => h("summary.clip.sentence", {}, withCode(finding.summary ?? finding.message));
    const recheck = () => wizard.run(() => end.test(wizard.signal).then(load));
    return findings.map(finding => h("details", {}, title(finding), end.render(finding, recheck)));
  }

  async function load() {
    const [{ read, hidden }] = await Promise.all([summarize(), ...ends.map(end => end.draft.describe())]);
    const notes = ends.flatMap(notesOf);
    const commands = curlCommands(ends.map(({ draft }) => ({ name: draft.name, config: draft.shownValues })));

    fill(content,
      notes.length > 0 && h("section.trouble.note.reports", { "aria-label": "Notes" }, h("h2", {}, counted(notes.length, "note")), notes),
      h("section.card", {},
        h("header", {}, h("h2", {}, ends.map(end => end.system.title).join(" → ")), h("span.soft", {}, "Nothing has been created yet.")),
        part("Read", source && place(source), read, source?.system.footprint && h("p", {}, source.system.footprint)),
        part("Hidden", hidden),
        part("Written", place(sink), h("p", {}, `${sink.system.about}.`)),
        h("details.pad", {}, h("summary", {}, "The same as commands"), commands)));
  }

  async function submit() {
    await create();
    wizard.finish(path`#/pipeline/${wizard.name}`);
    return false;
  }

  return { title: "Review", action, content, load, submit };
}
