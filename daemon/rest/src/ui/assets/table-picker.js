// A source's tables with a check box each, and with their columns if the server has listed them.
import { breakable, count, h, rows, say, table } from "./dom.js";
import { pager } from "./pager.js";
import { columnChoices } from "./table-columns.js";

/** The rows that are shown until the user searches, or asks for more. */
const FIRST = 200;

/** A pattern for exactly this name. An unescaped comma would separate two patterns, and patterns ignore case. */
export const literal = name => `(?-i:${name.replace(/[\\^$.|?*+()[\]{},]/g, "\\$&")})`;

/** Whether the source's role can publish and read a table without an administrator. */
const needsNoHelp = ({ access = "full" }) => access === "full";

/**
 * `extra` is a further column, with a `heading` and a function for its `cell`. The picker of a pipeline that exists
 * (`isEdit`) can also reveal columns, and has no box for all tables. It begins with the `choices` of an earlier picker,
 * and keeps that object current.
 */
export function tablePicker({ extra, isEdit = false, choices = {} } = {}) {
  /** By name: the table as the server has `listed` it, whether it `isChosen`, and the `columns` with a new state. */
  let entries = new Map();
  let isMixed = false;
  /** The same for every table that has been listed, so that a shorter list in between loses no hidden column. */
  const known = new Map(choices.tables?.map(([name, isChosen, states]) => [name, { isChosen, columns: new Map(states) }]));

  const all = h("input", { type: "checkbox", checked: choices.isAll ?? true, onchange: selectAll });
  const allText = h("span");
  const find = h("input", { type: "search", placeholder: "Find a table or column", "aria-label": "Find a table or column", oninput: draw });
  const total = h("span.soft.grow");
  const future = h("p.pad.soft.small", { hidden: true }, "This role cannot publish tables, so each new one will wait for an administrator.");
  const body = h("tbody");
  const pages = pager(FIRST, draw);
  const columns = [["Table"], ["Estimated rows", "num"], [extra?.heading ?? "Columns"]];
  const element = h("section.card.picker", { hidden: true },
    h("header", {}, h("h2", {}, "Tables"), total, !isEdit && h("label", {}, all, " ", allText), find),
    table("Tables", columns, body), pages.element, future);

  // Enter would submit the form around the picker, and a search is no change of the selection.
  find.addEventListener("keydown", event => event.key === "Enter" && event.preventDefault());
  for (const type of ["input", "change"]) find.addEventListener(type, event => event.stopPropagation());

  const chosen = () => [...entries.values()].filter(({ isChosen }) => isChosen);
  const canFollow = () => [...entries.values()].every(({ listed }) => needsNoHelp(listed));
  const hiddenCount = ({ listed, columns }) =>
    Object.entries(listed.columns).filter(([name, state]) => (columns.get(name) ?? state) !== "clear").length;

  function tableRow(entry) {
    const { listed } = entry;
    const box = h("input", { type: "checkbox", onchange: select });
    const opener = h("button.link", { type: "button", onclick: toggle });
    const element = h("tr", {},
      h("td.name", {}, h("label", {}, box, " ", breakable(listed.table)),
        isMixed && listed.access === "missing" && [" ", h("span.tag.plain", {}, "needs an administrator")]),
      h("td.num", {}, count(listed.estimated_rows)),
      h("td", {}, extra ? extra.cell(listed) : opener));

    function select() {
      entry.isChosen = box.checked;
      all.checked = false;
      draw();
    }

    function toggle() {
      entry.isOpen = !entry.isOpen;
      draw();
    }

    return { element, update() {
      box.checked = entry.isChosen;
      if (extra) return;

      const label = hiddenCount(entry) ? `Columns (${count(hiddenCount(entry))} hidden)` : "Columns";
      say(opener, label);
      opener.setAttribute("aria-label", `${label} of ${listed.table}`);
      opener.setAttribute("aria-expanded", String(entry.isOpen));
    } };
  }

  /** A table's columns get their controls only when it is opened. */
  function columnsRow({ listed, columns }) {
    return { element: h("tr.open", { onchange: draw }, h("td.wide", { colspan: "3" }, columnChoices(listed, columns, isEdit))), update() {} };
  }

  function draw() {
    const wanted = find.value.trim().toLowerCase();
    const matches = name => name.toLowerCase().includes(wanted);
    const found = [...entries.values()].filter(({ listed }) => matches(listed.table) || Object.keys(listed.columns ?? {}).some(matches));

    const lines = pages.take(found).flatMap(entry => [{ entry, create: tableRow }, ...entry.isOpen ? [{ entry, create: columnsRow }] : []]);
    rows(body, lines, ({ entry, create }) => `${create.name} ${entry.listed.table}`, ({ entry, create }) => create(entry));

    say(allText, canFollow() ? "All tables, including future ones" : "All tables");
    future.hidden = isEdit || canFollow() || !all.checked;
    say(total, `${count(chosen().length)} of ${count(entries.size)} selected`);

    choices.isAll = all.checked;
    choices.tables = [...known].filter(([, entry]) => entry.isChosen !== all.checked || entry.columns.size > 0)
      .map(([name, entry]) => [name, entry.isChosen, [...entry.columns]]);
  }

  function selectAll() {
    for (const entry of known.values()) entry.isChosen = all.checked;
    draw();
  }

  function entryOf(listed) {
    const earlier = known.get(listed.table);
    const states = [...earlier?.columns ?? []].filter(([name]) => Object.hasOwn(listed.columns, name));
    const isChosen = isEdit ? listed.is_selected : earlier?.isChosen ?? all.checked;

    known.set(listed.table, { listed, isChosen, isOpen: false, columns: new Map(states) });
    return [listed.table, known.get(listed.table)];
  }

  return {
    element,

    /** Keeps what the user has chosen of the tables that are still there. */
    update(tables) {
      entries = new Map(tables.map(entryOf));
      isMixed = new Set(tables.map(({ access }) => access === "missing")).size > 1;
      element.hidden = !tables.length;

      rows(body, []);
      draw();
    },

    /** Whether a selection waits for its tables to be listed. */
    needsTables: () => !all.checked && !entries.size,

    /** Whether the source will read new tables without an administrator. `tables` is a current list, because a script may have run. */
    followsNew: tables => all.checked && tables.every(needsNoHelp),

    /** The value of `table.include.list`; null if all tables are wanted, including future ones. */
    pattern() {
      if (all.checked) return null;
      if (!chosen().length) throw new Error("Select at least one table.");
      return chosen().map(({ listed }) => literal(listed.table)).join(",");
    },

    /** The tables that the user has selected, or else deselected, unlike the server. */
    changedTables: isChosen => [...entries.values()]
      .filter(entry => entry.isChosen === isChosen && entry.listed.is_selected !== isChosen).map(({ listed }) => listed.table),

    /** The qualified names of the selected tables' columns to which the user has given this state. */
    changedColumns: state => chosen().flatMap(({ listed, columns }) =>
      [...columns].filter(([, wanted]) => wanted === state).map(([column]) => `${listed.table}.${column}`)),
  };
}
