// A pipeline's tables, the most urgent first. The server searches and filters them.
import { ago, breakable, clock, count, duration, fill, h, rows, say, short, state, table } from "./dom.js";

const STATES = ["not_captured", "stopped", "out_of_date", "paused", "copying", "waiting", "streaming", "dropped", "removed"];
const KINDS = { streaming: "good", out_of_date: "warn", stopped: "bad", not_captured: "bad", equal: "good", different: "bad" };
/** The rows that are shown until the user asks for more. */
export const FIRST_ROWS = 50;
const MORE_ROWS = 200;
/** From this age on, the card says when its tables were surveyed. */
const NOTABLE_AGE_MS = 5000;

const words = name => name.charAt(0).toUpperCase() + name.slice(1).replaceAll("_", " ");
const label = name => state(words(name), KINDS[name]);
const stateOf = one => one.state !== "dropped" && one.reasons.includes("not_captured") ? "not_captured" : one.user_action ?? one.state;

const COUNTS = "Changes are the records sent since the source last started, including the rows of a snapshot.";
const TIMES = " “Complete until” covers every target with a preset.";

/** The `name` and the `size` of each state that occurs, the most urgent first. */
export const stateCounts = ({ states }) => STATES.filter(name => states[name]).map(name => ({ name, size: states[name] }));

/** Only a source with tables has times, verifications and resynchronizations, and only a mirror has estimates. */
const columnsOf = ({ hasTables, estimateOf }) => [
  [hasTables ? "Table" : "Topic"], ["State"], estimateOf && ["Estimated rows", "num"], ["Changes", "num"], ["Lag", "num"],
  hasTables && ["Complete until", "num"], hasTables && ["Last verification"], hasTables && ["Last equal", "num"],
  ["Details"], hasTables && ["Actions", "admin"],
].filter(Boolean);

/** A long list is updated every few seconds, so a cell keeps its label while that is right. */
function setLabel(cell, name) {
  if (cell.textContent !== (name ? words(name) : "–")) fill(cell, name ? label(name) : "–");
}

function tableRow(name, { button, resync, hasTables, estimateOf }) {
  const [size, changes, lag, until, equal] = [h("td.num"), h("td.num"), h("td.num"), h("td.num"), h("td.num")];
  const shown = h("td.near"), verdict = h("td.near"), details = h("span.clip");
  const topic = h("div.soft.small", { hidden: true });
  const action = button("link", "Resynchronize…", () => resync(name));
  const element = h("tr", {}, h("td.name", {}, breakable(name), topic), shown, estimateOf && size, changes, lag,
    hasTables && [until, verdict, equal], h("td.soft.remarks", {}, details), hasTables && h("td.admin", {}, action));
  return { element, update(now) {
    // A renamed table keeps its topic, so its name no longer shows that.
    topic.hidden = !now.named_topic;
    say(topic, now.named_topic ? `Topic ${now.topic}` : "");
    setLabel(shown, stateOf(now));
    say(size, now.rows_read === null ? count(estimateOf?.(name)) : `${count(now.rows_read)} read`);
    say(changes, short(now.records_sent));
    say(lag, short(now.lag));
    say(until, clock(now.current_as_of_ms));
    setLabel(verdict, now.verdict);
    say(equal, now.equal_at_ms ? `${ago(now.equal_at_ms)} ago` : "–");
    details.title = now.details.map(text => text.replace(/^task \d+: /, "")).join("; ") || (now.waits_for ? `waits for the ${now.waits_for}` : "");
    details.title ||= now.in_step === false ? "out of step" : "";
    details.title ||= !estimateOf && now.rows_read !== null ? `${count(now.rows_read)} rows read` : "";
    details.title ||= now.is_out_of_reach ? "too large for the audit’s budget" : "";
    say(details, details.title);
    // A table that was never captured has no topic, and nothing to read again.
    action.hidden = now.state === "dropped" || (stateOf(now) === "not_captured" && !now.topic);
  } };
}

/** `selection` returns the parameters for the rows that the card shows. `actions.refresh` follows a change of them. */
export function tablesCard(actions) {
  let chosen = "all";
  let limit = FIRST_ROWS;

  const body = h("tbody");
  const filters = h("div.row", { role: "group", "aria-label": "Filter by state" });
  const none = h("p.empty", { hidden: true });
  const find = h("input", { type: "search", size: "24", placeholder: "Find a table", "aria-label": "Find a table", oninput: () => actions.refresh() });
  const more = h("button", { type: "button", onclick: () => { limit += MORE_ROWS; actions.refresh(); } });
  const shown = h("span.soft.small");
  const pages = h("div.row.pager", { hidden: true }, more, shown);
  const age = h("span");
  const end = h("div.pad.row", {}, pages, h("p.soft.small", {}, COUNTS, actions.hasTables && TIMES, age));

  function filter({ name }) {
    const element = h("button", { type: "button", onclick: () => { chosen = name; actions.refresh(); } });
    return { element, update({ size }) {
      say(element, `${words(name)} ${count(size)}`);
      element.setAttribute("aria-pressed", String(chosen === name));
    } };
  }

  function update({ tables, totals }) {
    const sizes = [{ name: "all", size: totals.tables }, ...stateCounts(totals)];
    if (!sizes.some(({ name }) => name === chosen)) sizes.push({ name: chosen, size: 0 });
    rows(filters, sizes, ({ name }) => name, filter);
    rows(body, tables, one => one.table, one => tableRow(one.table, actions));

    pages.hidden = tables.length === totals.selected;
    say(more, `Show ${count(Math.min(MORE_ROWS, totals.selected - tables.length))} more`);
    say(shown, `${count(tables.length)} of ${count(totals.selected)}`);
    say(age, totals.surveyed_ms_ago < NOTABLE_AGE_MS ? "" : ` These figures are ${duration(totals.surveyed_ms_ago)} old.`);

    say(none, totals.tables ? "No table matches." : "The source has not reported its tables yet.");
    none.hidden = tables.length > 0;
  }

  return {
    element: h("section.card.tables", {}, h("header", {}, h("h2", {}, "Tables"), filters, h("span.grow"), find), table("Tables", columnsOf(actions), body), none, end),
    selection: () => ({ tables: limit, state: chosen !== "all" && chosen, find: find.value.trim() }),
    update,
  };
}
