// A pipeline's tables, the most urgent first, with a search and a filter by state.
import { count, duration, fill, h, rows, say, short, state, table } from "./dom.js";

const STATES = ["stopped", "out_of_date", "copying", "waiting", "streaming", "dropped"];
const KINDS = { streaming: "good", out_of_date: "warn", stopped: "bad", equal: "good", different: "bad" };
/** The rows that are shown until the user asks for all. */
const MAX_ROWS = 50;

const words = name => name.charAt(0).toUpperCase() + name.slice(1).replaceAll("_", " ");
const label = name => state(words(name), KINDS[name]);

/** Only a source with tables has ages, verifications and resynchronizations, and only a mirror has estimates. */
const columnsOf = ({ hasTables, estimateOf }) => [
  [hasTables ? "Table" : "Topic"], ["State"], estimateOf && ["Estimated rows", "num"], ["Lag", "num"],
  hasTables && ["Age", "num"], hasTables && ["Last verification"], ["Details"], hasTables && ["Actions", "admin"],
].filter(Boolean);

function tableRow(name, { button, resync, hasTables, estimateOf }) {
  const shown = h("td.near"), size = h("td.num"), lag = h("td.num"), age = h("td.num"), verdict = h("td.near"), details = h("span.clip");
  const action = button("link", "Resynchronize…", () => resync(name));
  const element = h("tr", {}, h("td.name", {}, name), shown, estimateOf && size, lag,
    hasTables && [age, verdict], h("td.soft.remarks", {}, details), hasTables && h("td.admin", {}, action));
  return { element, update(now) {
    fill(shown, label(now.state));
    say(size, now.rows_read === null ? count(estimateOf?.(name)) : `${count(now.rows_read)} read`);
    say(lag, short(now.lag));
    say(age, duration(now.age_ms));
    fill(verdict, now.verdict ? label(now.verdict) : "–");
    details.title = now.details.map(text => text.replace(/^task \d+: /, "")).join("; ") || (now.waits_for ? `waits for the ${now.waits_for}` : "");
    details.title ||= now.in_step === false ? "out of step" : "";
    details.title ||= !estimateOf && now.rows_read !== null ? `${count(now.rows_read)} rows read` : "";
    say(details, details.title);
    action.hidden = now.state === "dropped";
  } };
}

export function tablesCard(actions) {
  let tables = [], chosen = "all", limit = MAX_ROWS;
  const body = h("tbody"), filters = h("div.row", { role: "group", "aria-label": "Filter by state" }), none = h("p.empty", { hidden: true });
  const find = h("input", { type: "search", size: "24", placeholder: "Find a table", "aria-label": "Find a table", oninput: draw });
  const all = h("button", { type: "button", onclick: () => { limit = Infinity; draw(); } }), end = h("div.pad", { hidden: true }, all);

  function filter({ name }) {
    const element = h("button", { type: "button", onclick: () => { chosen = name; draw(); } });
    return { element, update({ size }) {
      say(element, `${words(name)} ${count(size)}`);
      element.setAttribute("aria-pressed", String(chosen === name));
    } };
  }

  function draw() {
    const inState = name => tables.filter(one => name === "all" || one.state === name), wanted = find.value.trim().toLowerCase();
    const sizes = ["all", ...STATES].map(name => ({ name, size: inState(name).length }));
    rows(filters, sizes.filter(({ name, size }) => size || name === chosen), ({ name }) => name, filter);
    const found = inState(chosen).filter(one => one.table.toLowerCase().includes(wanted));
    rows(body, found.slice(0, limit), one => one.table, one => tableRow(one.table, actions));
    say(all, `Show all ${count(found.length)}`);
    say(none, tables.length ? "No table matches." : "The source has not reported its tables yet.");
    end.hidden = found.length <= limit;
    none.hidden = found.length > 0;
  }

  return {
    element: h("section.card", {}, h("header", {}, h("h2", {}, "Tables"), filters, h("span.grow"), find), table("Tables", columnsOf(actions), body), none, end),
    update(now) {
      tables = [...now].sort((a, b) => STATES.indexOf(a.state) - STATES.indexOf(b.state));
      draw();
    },
  };
}
