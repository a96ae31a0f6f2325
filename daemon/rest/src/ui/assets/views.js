// The views that the server generates for the tables of a pipeline or a sink, to copy or to download.
import { get, query } from "./api.js";
import { attachPart } from "./attach.js";
import { copyable, count, fill, h, rows, save, say, toast, withCode } from "./dom.js";
import { paceOf } from "./live.js";

/** The server's responses if there is no sink that writes what DuckDB reads. */
const NO_VIEWS = [404, 409];
/** The views that the card names, and the tables that it suggests. */
const MAX_NAMED = 50;
/** The characters of a script that a browser lays out without a delay. */
const MAX_SHOWN = 1_000_000;

/** The values of the parameter `rows`, and one that stands for `as_of`. */
const SHOWN = { current: "Current rows", time: "Rows at a past time", versions: "Every version", "with-deleted": "With deleted rows" };
/** The failing views that are explained. */
const MAX_EXPLAINED = 3;

/** In the local zone, as a time field counts it. */
const minuteAgo = () => Math.floor(Date.now() / 1000 - 60 * (1 + new Date().getTimezoneOffset())) * 1000;

/** What speaks against the views of a script. */
function doubtsOf({ views, failing = [], nearest_time: nearest }) {
  const texts = failing.slice(0, MAX_EXPLAINED).map(view => `View ${view.name} fails, because ${view.reason}.`);
  if (failing.length > MAX_EXPLAINED) texts.push(`So do ${failing.length - MAX_EXPLAINED} more.`);
  if (views.some(view => view.is_unrecorded)) texts.push("Levada's record begins later, so a table that was being repaired then is wrong.");
  if (nearest) texts.push(`The nearest time that suits all tables is ${new Date(nearest).toLocaleString()} (${nearest}).`);
  return texts.join(" ");
}

/** A card that is visible if the pipeline or sink `name`, whose route is `at`, has views. */
export function viewsCard(name, at, life) {
  let script = "";
  let chosen = "";
  /** The names of all tables that have a view. */
  let tables = [];

  const sinks = h("select", { "aria-label": "Sink to query", hidden: true, onchange: reload });
  const shown = h("select", { "aria-label": "Rows to show", onchange: reload },
    Object.entries(SHOWN).map(([value, label]) => h("option", { value }, label)));
  const time = h("input", { type: "datetime-local", step: 1, "aria-label": "Time, in your zone", hidden: true, onchange: reload });
  const united = h("input", { type: "checkbox", onchange: reload });
  const suggestions = h("datalist", { id: "query-tables" });
  const only = h("input", { type: "search", list: suggestions.id, placeholder: "All tables", "aria-label": "Only this table", oninput: chooseTable });
  const doubts = h("p.soft.small", { role: "status" });
  const download = h("button", { type: "button", onclick: saveScript }, "Download");
  const attach = attachPart(name);
  const names = h("p.soft.small.clip");
  const block = h("div");
  const fold = h("details", { ontoggle: () => { if (fold.open) refresh(); } }, h("summary", {}, "Show the SQL script"), block);
  const failure = h("p.finding.error", { role: "status" });
  const about = "Run the script in DuckDB, and then query each table by name. Get it again after a migration.";
  const element = h("section.card.views", { hidden: true, "aria-label": "Query" },
    h("header", {}, h("h2", {}, "Query"), h("span.soft.grow", {}, about), sinks, download),
    h("div.pad.script", {}, attach.element, h("div.options", {}, only, suggestions, shown, time, h("label", {}, united, " Unite schemas")), failure, doubts, names, fold));

  const option = sink => ({ element: h("option", { value: sink }, sink), update() {} });

  function route() {
    const isPast = shown.value === "time";
    const asOf = isPast && new Date(time.value || 0).toISOString();
    const wanted = !isPast && shown.value !== "current" && shown.value;
    return query(`${at}/sql`, { sink: sinks.value, as_of: asOf, rows: wanted, unite_schemas: united.checked, table: chosen });
  }

  function draw(found) {
    say(doubts, doubtsOf(found));
    rows(sinks, found.sinks, sink => sink, option);
    sinks.value ||= found.sink;
    sinks.hidden = found.sinks.length < 2;
    attach.show(found.in_catalog ? found.sink : undefined);
    if (!chosen) tables = found.views.map(view => view.table ?? view.topic).filter(Boolean);

    // A name may have been typed before the tables were known.
    chooseTable();

    const named = found.views.slice(0, MAX_NAMED).map(view => view.name).join(", ");
    const others = found.views.length - MAX_NAMED;
    say(names, others > 0 ? `${count(found.views.length)} views: ${named} and ${count(others)} more` : `Views: ${named || "none yet"}`);

    // The text stays in place while it is the same, and so does a selection in it.
    const sql = scriptOf(found);
    if (sql !== script) fill(block, sql.length > MAX_SHOWN ? h("p.soft", {}, "The script is too long to show. Download it, or choose one table.") : copyable(sql, "Copy SQL"));
    script = sql;
  }

  /** The script for one table ends with its query. */
  function scriptOf({ sql, views }) {
    return chosen && views.length === 1 ? `${sql.trimEnd()}\n\nSELECT * FROM "${views[0].name.replaceAll('"', '""')}";\n` : sql;
  }

  function suggest() {
    const typed = only.value.toLowerCase();
    rows(suggestions, tables.filter(table => table.toLowerCase().includes(typed)).slice(0, MAX_NAMED), table => table, option);
  }

  function chooseTable() {
    suggest();

    const wanted = tables.includes(only.value) ? only.value : "";
    if (wanted === chosen) return;

    chosen = wanted;
    fold.open ||= Boolean(chosen);
    refresh();
  }

  function reload(event) {
    time.hidden = shown.value !== "time";
    if (!time.hidden && !time.value) time.valueAsNumber = minuteAgo();

    // The best sink for the present may keep no past.
    if (event.target === shown) sinks.value = "";
    refresh();
  }

  async function saveScript() {
    await get(route()).then(
      found => save(`${name}.sql`, "application/sql", scriptOf(found)), error => toast(error.message, true));
  }

  const refresh = life.watch(async signal => {
    try {
      const asked = route();
      const found = await get(asked, signal);
      if (asked !== route()) return;

      draw(found);
      fill(failure);
      element.hidden = false;
    } catch (error) {
      if (!error.status) throw error;

      // The chosen sink may have been deleted.
      if (error.status === 404) sinks.value = "";
      fill(failure, withCode(`The views are not current: ${error.message}`));
      element.hidden = NO_VIEWS.includes(error.status);
    }
    download.hidden = !script;
  }, () => paceOf(tables.length));
  return element;
}
