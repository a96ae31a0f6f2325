// Shows differences: as removed and added lines, and as the before and after of a change event.
import { h, table } from "./dom.js";
import { compare, isObject, parseExact, stringify } from "./json.js";

/** Lines for `{ name, before, after }`. */
export const diffLines = changes => changes.map(({ name, before, after }) => h("div", {},
  before !== undefined && h("del", {}, `− ${name} = ${before}`), after !== undefined && h("ins", {}, `+ ${name} = ${after}`)));

/** Lines for what the server says that a save reveals. */
export const revealLines = (reveals = []) => reveals.map(({ message }) => h("p.finding.warning", {}, h("strong", {}, "Reveals data: "), message));

/** The differences between two configurations, whose values are strings. */
export function configChanges(before, after) {
  const [old, now] = [before, after].map(config => new Map(Object.entries(config)));
  const names = [...new Set([...old.keys(), ...now.keys()])];
  return names.map(name => ({ name, before: old.get(name), after: now.get(name) })).filter(key => key.before !== key.after);
}

const OPERATIONS = new Map([["c", "insert"], ["u", "update"], ["d", "delete"], ["r", "snapshot"], ["t", "truncate"]]);
/** Longer values are shown as text only. */
const MAX_EVENT_CHARS = 200000;

/** A change event in Debezium's format; `null` for any other text. */
export function changeEvent(text) {
  if (text.length > MAX_EVENT_CHARS || !text.includes("\"op\"")) return null;
  const event = parseExact(text);
  const isRow = row => row === undefined || row === null || isObject(row);
  if (!isObject(event) || !OPERATIONS.has(event.op) || !isObject(event.source) || !isRow(event.before) || !isRow(event.after)) return null;
  return { operation: OPERATIONS.get(event.op), before: event.before, after: event.after, source: event.source };
}

/** A value that the database did not send is no change. */
const isChanged = ({ before, after }) => before !== after && before !== undefined && after !== undefined;

/** One line: the changed columns of an update, or else the row. */
export function changeSummary({ before, after }) {
  const changed = before && after ? compare(before, after).filter(isChanged) : [];
  if (changed.length) return changed.map(column => `${column.name}: ${column.before} → ${column.after}`).join(", ");
  return before || after ? stringify(after ?? before) : "";
}

/** The columns of a row before and after the change. `stored` is the event with the columns that the database did not send. */
export function changeTable({ operation, before, after, source }, stored) {
  const name = [source.schema, source.table].filter(part => typeof part === "string").join(".");
  const sides = [before && "before", after && "after"].filter(Boolean);
  const sent = new Map(compare(before, after).map(column => [column.name, column]));
  const row = ({ name: columnName }) => {
    const column = sent.get(columnName) ?? {};
    const cell = side => column[side] === undefined
      ? h("td.soft", {}, h("em", {}, "not sent"))
      : h("td.mono", {}, h(isChanged(column) ? { before: "del", after: "ins" }[side] : "span", {}, column[side]));
    return h("tr", {}, h("th", { scope: "row" }, columnName), sides.map(cell));
  };
  const columns = [["Column"], ...sides.map(side => [side === "before" ? "Before" : "After"])];
  return h("div.change", {}, h("div.row.small.soft", {}, h("strong", {}, "Change event"), h("span.tag", {}, operation), name,
    operation === "update" && !before && h("span", {}, "The event has no previous values; PostgreSQL sends them with REPLICA IDENTITY FULL.")),
  sides.length > 0 && table("Change event", columns, h("tbody", {}, compare(stored?.before ?? before, stored?.after ?? after).map(row))));
}
