// What only the page of a mirror has: its figures and migrations, its patterns, and the limit of a resynchronization.
import { ago, ask, bytes, count, counted, duration, field, fill, h, inputMessage, say, toast } from "./dom.js";
import { get, patch, path, post } from "./api.js";
import { paceOf } from "./live.js";
import { settingsFields } from "./mirror-form.js";
import { reviewEdit } from "./pipeline-dialogs.js";

const figure = (name, value) => h("div", {}, h("dt", {}, name), h("dd", {}, value));
const migrationItem = ({ table, at_ms: at, text }) => h("li", {}, h("strong", {}, table), h("span.soft.small", {}, ` ${ago(at)} ago`), h("div", {}, text));
/** For the parts of the page that may be missing. The mirror's health reports the cause. */
const optional = (to, signal) => get(to, signal).catch(() => null);

/** Only the `mirror`'s own status, which is read less often, has the applied position. */
function figuresOf({ totals, source, sinks, slot_bytes: slotBytes }, { name, mirror, database }) {
  const { verification, unverified_tables: unverified } = sinks.find(sink => sink.name === `${name}-sink`) ?? {};
  const applied = mirror?.applied;
  const verdict = verification?.verdict === "equal" && unverified
    ? `${count(totals.active - unverified)} equal`
    : verification?.verdict.replace("_", " ");

  return [
    figure("Tables", count(totals.tables)),
    figure("Age of the oldest copy", duration(totals.age_ms === null ? null : totals.age_ms + totals.surveyed_ms_ago)),
    applied && figure("In step", [count(mirror.tables.filter(table => table.in_step).length), h("small", {}, ` at ${applied.position}, ${ago(applied.time_ms)} ago`)]),
    source?.address.startsWith("postgres:") && figure("WAL in the slot", bytes(slotBytes ?? database?.slot_bytes)),
    figure("Last verification", verification ? [verdict, h("small", {}, ` ${ago(verification.finished_ms)} ago`)] : "never"),
  ];
}

async function editSettings(name) {
  const at = path`/v1/mirrors/${name}`;
  const stored = await get(`${at}/settings`);
  const tables = h("input", { type: "text", spellcheck: "false", placeholder: "All tables, including future ones", value: stored.tables });
  const settings = settingsFields(stored);
  const status = inputMessage("div", { role: "status" });

  async function review() {
    const changes = { based_on: stored, ...settings.changes(), ...tables.value !== stored.tables && { tables: tables.value } };
    return reviewEdit(await patch(at, { ...changes, dry_run: true }), status, () => patch(at, changes));
  }

  const content = [field("Selected tables", tables), settings.elements, status];
  if (await ask(`Settings of mirror ${name}`, content, "Review…", review)) toast(`Changed: ${name}`);
}

/** The limit that the dialog shows is always sent, so it binds. It starts at what the remedy needs, or else at 1 % of the `rows`. */
async function resyncTable(name, table, { rows, maxDeletes }) {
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

/** The additions to the page. `current` returns the pipeline, and `button` creates a button that runs an action. */
export function mirrorParts(current, life, button) {
  const pipeline = current();
  const pace = () => paceOf(current().totals.tables);

  // The pipeline has another name if a connector has the mirror's.
  const name = (pipeline.source ?? pipeline.sinks[0]).name.replace(/-(source|sink)$/, "");
  const at = path`/v1/mirrors/${name}`;
  let mirror = null;
  let database = null;
  let estimates = new Map();

  const figures = h("dl.figures");
  const migrations = h("ul.migrations", { tabindex: "0", "aria-label": "Recent migrations" });
  const update = () => fill(figures, figuresOf(current(), { name, mirror, database }));
  life.watch(async signal => {
    const [status, recent] = await Promise.all([at, `${at}/migrations`].map(to => optional(to, signal)));

    mirror = status;
    update();
    if (recent) fill(migrations, recent.length ? recent.map(migrationItem) : h("li.empty", {}, "No migration has been recorded."));
  }, pace);

  // This request connects to the database, which the role `read` may not cause.
  if (document.documentElement.dataset.role !== "read") {
    life.watch(async signal => {
      database = await optional(`${at}/source`, signal);
      estimates = new Map(database?.tables.map(one => [one.table, one.estimated_rows]));
    }, () => 3 * pace());
  }

  return {
    buttons: button("admin", "Settings…", () => editSettings(name)),
    figures,
    update,
    migrations: h("section.card.gap", {}, h("header", {}, h("h2", {}, "Recent migrations")), migrations),
    estimateOf: table => estimates.get(table),
    resync: (table, maxDeletes) => resyncTable(name, table, { rows: estimates.get(table), maxDeletes }),
  };
}
