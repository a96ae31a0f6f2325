// The tables of a CDC source that changed without row events: resynchronizing them, and dismissing their reports.
import { ask, count, field, fill, h, say, table, toast } from "./dom.js";
import { get, isAdmin, path, post, remove } from "./api.js";
import { isUnlimited, postWithLimit } from "./delete-limit.js";
import { paged, pager } from "./pager.js";

function limit(one, maxDeletes) {
  if (maxDeletes && !isUnlimited(maxDeletes)) return `up to ${maxDeletes}`;
  return maxDeletes || one.has_lost_rows ? "any number of them" : "up to 1 % of its rows";
}

/** Who receives the rows, and what happens to each copy. */
const effects = (plan, maxDeletes) => [
  ...plan.tables.flatMap(one => [`${one.table}: all rows are read again.`,
    ...(one.hides_archive ? ["This ends its archive: queries will no longer return the rows of its dropped partitions."] : []),
    ...one.sinks.map(({ sink }) => `Sink ${sink}: rows that the source lacks are deleted, ${limit(one, maxDeletes)}.`),
    ...one.other_sinks.map(sink => one.reloaded_sinks?.includes(sink)
      ? `Sink ${sink} gets a truncation, and then the rows.`
      : `Sink ${sink} receives them too, and cannot be repaired: it does not keep rows by key.`)]),
  ...(plan.consumer_groups.length ? [`These consumer groups receive the rows too: ${plan.consumer_groups.join(", ")}.`] : [])];

export async function confirmResync(name, tables, maxDeletes, { all = false, caution } = {}) {
  const send = isDryRun => postWithLimit(path`/v1/connectors/${name}/resync`, { tables, all, dry_run: isDryRun }, maxDeletes);

  const plan = await send(true);
  const content = [caution && h("p", {}, h("strong", {}, caution)), paged(h("ul.effects", { tabindex: "0" }), effects(plan, maxDeletes), line => h("li", {}, line))];
  return ask(`Resynchronize ${tables.join(", ") || name}`, content, "Resynchronize", () => send(false), { danger: Boolean(caution) });
}

/** The same for the fix of a remedy. */
export const confirmResyncFix = ({ source, tables, max_deletes }, caution) =>
  confirmResync(source, tables.one ? [tables.one] : [], max_deletes, { all: tables === "all", caution });

/** Asks which table to resynchronize, and then for confirmation. */
export async function startResync(name) {
  const input = h("input", { type: "text", spellcheck: "false", required: true, placeholder: "public.orders" });
  if (!await ask(`Resynchronize a table of ${name}`, field("Table", input), "Continue", () => true)) return;
  await confirmResync(name, [input.value.trim()]).catch(error => toast(error.message, true));
}

const result = one => [`${one.table}: ${one.is_done ? "resynchronized" : "not resynchronized"}`, one.reason,
  ...one.sinks.filter(({ reason }) => reason).map(({ sink, reason }) => `sink ${sink}: ${reason}`)].filter(Boolean).join("; ");

/** The tables that one line names, beginning with those that were not resynchronized. */
const MAX_RESULTS = 5;

function results(tables) {
  const named = tables.toSorted((a, b) => a.is_done - b.is_done).slice(0, MAX_RESULTS).map(result);
  return [...named, ...tables.length > MAX_RESULTS ? [`and ${count(tables.length - MAX_RESULTS)} more`] : []].join(" · ");
}

/** The phase or the result of a resynchronization. */
export const resyncText = run => run.state === "running" ? `Resynchronizing: ${run.phase}` : run.reason ?? results(run.tables);

/** A card that is visible while tables are reported, and after a resynchronization. `update` takes whether the connector is a CDC source. */
export function tableChangesCard(name, refresh) {
  const at = path`/v1/connectors/${name}`, failed = error => toast(error.message, true);
  const about = h("p.soft.small"), body = h("tbody"), changes = table("Changed tables", [["Table"], ["Change"], ["Actions"]], body);
  const button = (kind, text, action) => h(`button.${kind}`, { type: "button", onclick: () => action().then(refresh, failed) }, text);
  const cancel = button("admin", "Cancel", () => remove(`${at}/resync`));
  const row = one => h("tr", {}, h("td", {}, one.table), h("td.wide", {}, [...one.causes, ...one.remarks, ...one.notices].join("; ")),
    h("td", {}, h("div.row", {}, one.causes.length > 0 && button("admin", "Resynchronize…", () => confirmResync(name, [one.table], one.max_deletes)),
      button("operate", "Dismiss", () => post(`${at}/table-changes/dismiss`, { tables: [one.table] })))));
  let tables = [];
  const draw = () => fill(body, pages.take(tables).map(row)), pages = pager(20, draw);
  const element = h("section.card", { hidden: true, "aria-label": "Table changes" },
    h("header", {}, h("h2", {}, "Table changes"), h("span.grow"), cancel), changes, pages.element, h("div.pad", {}, about));
  let shown = "";
  return { element, async update(isCdc) {
    if (!isCdc) return;
    const [changed, last] = await Promise.all([get(`${at}/table-changes`).catch(() => []), isAdmin() ? get(`${at}/resync`).catch(() => null) : null]);
    tables = changed;
    element.hidden = !tables.length && !last;
    changes.hidden = !tables.length;
    cancel.hidden = last?.state !== "running";
    if (JSON.stringify(tables) !== shown) draw();
    shown = JSON.stringify(tables);
    say(about, last ? resyncText(last) : "");
  } };
}
