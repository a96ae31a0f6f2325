// The dialogs that edit, resynchronize and remove a mirror. Each says what it will do before it asks.
import { ask, count, counted, field, fill, h, say, toast } from "./dom.js";
import { get, patch, path, post, remove } from "./api.js";
import { checkList, settingsFields } from "./mirror-form.js";

export async function editMirror(name) {
  const at = path`/v1/mirrors/${name}`, stored = await get(`${at}/settings`);
  const tables = h("input", { type: "text", spellcheck: "false", placeholder: "All tables, including future ones", value: stored.tables });
  const settings = settingsFields(stored), errors = h("div", { role: "status" });
  async function review() {
    const changes = { based_on: stored, ...settings.changes(), ...tables.value !== stored.tables && { tables: tables.value } };
    const plan = await patch(at, { ...changes, dry_run: true }), hasErrors = plan.findings.some(one => one.is_error);
    fill(errors, hasErrors ? checkList(plan.findings) : !plan.effects.length && "Nothing has changed.");
    if (hasErrors || !plan.effects.length) return false;
    const effects = h("ul.effects", { tabindex: "0" }, plan.effects.map(({ message }) => h("li", {}, message)));
    const danger = plan.effects.some(({ kind }) => ["reveal", "remove"].includes(kind));
    return ask("Apply these changes?", [effects, plan.findings.length > 0 && checkList(plan.findings)], "Apply", () => patch(at, changes), { danger });
  }
  if (await ask(`Edit mirror ${name}`, [field("Selected tables", tables), settings.elements, errors], "Review…", review)) toast(`Changed: ${name}`);
}

/** The limit that the dialog shows is always sent, so it binds. It starts at what the remedy needs, or else at 1 % of the `rows`. */
export async function resyncTable(name, table, { rows, maxDeletes }) {
  const to = path`/v1/connectors/${name}-source/resync`, plan = await post(to, { tables: [table], dry_run: true });
  const limit = h("input", { type: "number", min: "0", required: true, value: String(maxDeletes ?? Math.ceil((rows ?? 0) / 100)) });
  const bound = h("strong"), showLimit = () => say(bound, `At most ${counted(Number(limit.value), "row")} will be deleted.`);
  limit.addEventListener("input", showLimit);
  showLimit();
  const sinks = plan.tables.flatMap(one => [...one.sinks.map(({ sink }) => sink), ...one.other_sinks]);
  const others = [...sinks.filter(sink => sink !== `${name}-sink`), ...plan.consumer_groups];
  const content = [
    h("p", {}, `All rows${rows ? ` (about ${count(rows)})` : ""} are read again, and the copy loses those that the source lacks. `,
      bound, " If there are more, none is deleted."),
    field("Most rows to delete", limit),
    others.length > 0 && h("p.soft", {}, `These sinks and consumer groups receive the changes too: ${others.join(", ")}.`),
  ];
  await ask(`Resynchronize ${table}?`, content, "Resynchronize", () => post(to, { tables: [table], max_deletes: Number(limit.value) }), { danger: true });
}

export async function removeMirror(name) {
  const text = "Its connectors and topics are deleted, and in PostgreSQL its replication slot and the publication that it has created. The target keeps its tables and all their rows.";
  let removal = null;
  const send = async () => { removal = await remove(path`/v1/mirrors/${name}`); };
  if (!await ask(`Remove mirror ${name}?`, h("p", {}, text), "Remove", send, { danger: true })) return;
  toast(`Removed: ${name}`);
  for (const leftover of removal.leftovers) toast(leftover, true);
  location.hash = "#/mirrors";
}
