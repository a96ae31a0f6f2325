// The comparison of a sink's target with its source: starting one, its progress and its result.
import { ago, ask, count, fill, h, say, table, toast } from "./dom.js";
import { get, isAdmin, path, post, remove } from "./api.js";
import { limitField, postWithLimit } from "./delete-limit.js";
import { pager } from "./pager.js";

const words = name => name.replace("_", " ");
const rowText = row => `${words(row.kind)} ${Object.entries(row.key).map(([name, value]) => `${name}=${value}`).join(", ")} ${row.columns.join(", ")} ${row.reason ?? ""}`;
const columnText = one => `column ${one.column} was ${one.is_compared_as_sent ? "compared as the source sends it" : "not compared"}: ${one.reason}`;

// A stored result, which has no id, has only the verdicts.
function tableRow(one, hasCounts) {
  const counts = Object.entries(one.differences).map(([kind, rows]) => `${count(rows)} ${words(kind)}`).join(", ");
  const notes = [counts, one.reason, one.repair?.reason, ...one.rows.slice(0, 10).map(rowText), ...one.causes, ...one.remarks ?? [],
    ...one.ignored_columns.map(columnText)];
  return h("tr", {}, h("td", {}, one.table), h("td", {}, words(one.verdict)),
    ...[one.source_rows, one.target_rows].map(rows => h("td", {}, hasCounts ? count(rows) : "")),
    h("td", {}, notes.filter(Boolean).map(note => h("div", {}, note))));
}

/** A card for administrators. `update` takes whether the connector is a sink that can be verified. */
export function verificationCard(name, refresh) {
  const to = path`/v1/connectors/${name}/verifications`, failed = error => toast(error.message, true);
  const about = h("p.soft.small"), bar = h("progress", { max: "1", "aria-label": "Verification progress" }), body = h("tbody");
  const results = table("Verified tables", [["Table"], ["Result"], ["Source rows"], ["Target rows"], ["Differences"]], body);
  let last = null;
  const isEqual = one => one.verdict === "equal", pages = pager(50, draw);
  function draw() {
    fill(body, pages.take(last.tables.toSorted((a, b) => isEqual(a) - isEqual(b))).map(one => tableRow(one, last.id !== "")));
  }
  const button = (text, onclick) => h("button", { type: "button", onclick }, text);
  const start = button("Verify", () => post(to).then(refresh, failed)), cancel = button("Cancel", () => remove(to).then(refresh, failed));
  const repair = button("Repair…", () => {
    const others = last.other_sinks.length ? `, including ${last.other_sinks.join(", ")}` : "";
    const extra = last.id === "" ? "" : `: ${count(last.tables.reduce((sum, one) => sum + (one.differences.extra ?? 0), 0))} at the last verification`;
    const text = `The differing rows are read again, and extra rows are deleted${extra}. Every consumer of the topics receives these events${others}.`;
    const limit = limitField();
    const send = () => postWithLimit(to, { repair: true }, limit.input.value);
    ask(`Repair the target of ${name}`, [h("p.soft", {}, text), limit.element], "Repair", send).then(refresh);
  });
  const element = h("section.card", { hidden: true, "aria-label": "Verification" },
    h("header", {}, h("h2", {}, "Verification"), h("span.grow"), repair, start, cancel), h("div.pad.detail", {}, bar, about), results, pages.element);
  return { element, async update(isVerifiable) {
    if (!isVerifiable || !isAdmin()) return;
    last = await get(to).catch(() => null);
    const isRunning = last?.state === "running";
    element.hidden = false;
    start.hidden = isRunning;
    cancel.hidden = bar.hidden = !isRunning;
    repair.hidden = last?.verdict !== "different";
    results.hidden = !last?.tables.length;
    if (!last) return say(about, "Compares every row of the target with its source, while writes continue.");
    bar.value = last.rows_read / Math.max(last.rows_total, 1);
    const result = () => [last.state === "cancelled" ? "cancelled" : words(last.verdict), ago(last.finished_ms), last.reason];
    say(about, (isRunning ? [last.phase, `${count(last.rows_read)} rows read`] : result()).filter(Boolean).join(" · "));
    draw();
  } };
}
