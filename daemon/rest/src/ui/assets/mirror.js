// One mirror: each table's rows, lag, state and last verification, and the size of its slot.
import { ago, ask, bytes, count, fill, h, rows, say, short, state, table, toast } from "./dom.js";
import { get, path, post, remove } from "./api.js";
import { badge } from "./health.js";

const KINDS = { streaming: "good", out_of_date: "warn", dropped: "warn", stopped: "bad", equal: "good", different: "bad" };
const URGENCY = { stopped: 2, out_of_date: 1 };
const urgentFirst = (a, b) => (URGENCY[b.state] ?? 0) - (URGENCY[a.state] ?? 0);
const label = name => state(name.charAt(0).toUpperCase() + name.slice(1).replaceAll("_", " "), KINDS[name]);
const connectorLink = name => h("a", { href: `#/connector/${encodeURIComponent(name)}` }, name);
const figure = (name, value) => h("div", {}, h("dt", {}, name), h("dd", {}, value));

/** `estimates` returns the rows of a table by the source's statistics. */
const row = estimates => ({ table: name }) => {
  const shown = h("td.near"), size = h("td.num"), lag = h("td.num"), verdict = h("td.near"), details = h("td.address.soft.remarks");
  return { element: h("tr", {}, h("td.name", {}, name), shown, size, lag, verdict, details), update(now) {
    fill(shown, label(now.state));
    say(size, now.rows_read === null ? count(estimates(name)) : `${count(now.rows_read)} read`);
    say(lag, short(now.lag));
    fill(verdict, now.verdict ? label(now.verdict) : "–");
    say(details, now.details.map(text => text.replace(/^task \d+: /, "")).join("; "));
  } };
};

async function confirmRemoval(name) {
  const text = "Its connectors and topics are deleted, and in PostgreSQL its replication slot and publication. The target keeps its tables.";
  let removal = null;
  const send = async () => { removal = await remove(path`/v1/mirrors/${name}`); };
  if (!await ask(`Remove mirror ${name}?`, h("p", {}, text), "Remove", send, { danger: true })) return;
  toast(`Removed: ${name}`);
  for (const leftover of removal.leftovers) toast(leftover, true);
  location.hash = "#/mirrors";
}

export function show({ main, life, parts: [name] }) {
  const at = path`/v1/mirrors/${name}`, source = `${name}-source`, sink = `${name}-sink`;
  const health = h("span"), lead = h("p.lead"), figures = h("dl.figures"), causes = h("div.detail"), body = h("tbody");
  const verify = () => post(path`/v1/connectors/${sink}/verifications`, { source })
    .then(() => toast("The verification has started"), error => toast(error.message, true));
  const columns = [["Table"], ["State"], ["Estimated rows", "num"], ["Lag", "num"], ["Last verification"], ["Details"]];
  fill(main,
    h("div.head", {}, h("div.grow", {}, h("div.crumb", {}, h("a", { href: "#/mirrors" }, "Mirrors")), h("div.row", {}, h("h1", {}, name), health), lead),
      h("button.admin", { type: "button", onclick: verify }, "Verify"),
      h("button.danger.admin", { type: "button", onclick: () => confirmRemoval(name) }, "Remove…")),
    figures, causes,
    h("section.card", {}, h("header", {}, h("h2", {}, "Tables")), table("Tables", columns, body)),
    h("p.soft.gap", {}, "Connectors: ", connectorLink(source), " and ", connectorLink(sink)));

  let mirror = null, database = null, estimates = new Map();
  function draw() {
    if (!mirror) return;
    const { verification } = mirror;
    fill(health, badge(mirror.health));
    say(lead, `${mirror.source} → ${mirror.target}`);
    fill(figures, figure("Tables", count(mirror.tables.length)), figure("Lag in records", short(mirror.lag)),
      mirror.source.startsWith("postgres:") && figure("WAL in the slot", bytes(mirror.slot_bytes ?? database?.slot_bytes)),
      figure("Last verification", verification ? [verification.verdict.replace("_", " "), h("small", {}, ` ${ago(verification.finished_ms)} ago`)] : "never"));
    const details = mirror.tables.flatMap(one => one.details), isOfTable = cause => details.some(text => cause.endsWith(text));
    fill(causes, mirror.causes.filter(cause => !isOfTable(cause)).map(cause => h("p.finding.error", {}, cause)));
    rows(body, [...mirror.tables].sort(urgentFirst), one => one.table, row(key => estimates.get(key)));
  }
  life.watch(async signal => { mirror = await get(at, signal); draw(); }, 2000);
  // This request connects to the database, which the role `read` may not cause. The health reports an outage.
  if (document.documentElement.dataset.role !== "read") {
    life.watch(async signal => {
      database = await get(`${at}/source`, signal).catch(() => null);
      estimates = new Map(database?.tables.map(one => [one.table, one.estimated_rows]));
      draw();
    }, 15000);
  }
  return name;
}
