// One connector: its health, metrics, configuration, offsets and log.
import { ago, ask, fill, h, pretty, rate, say, short, state, table, time, toast } from "./dom.js";
import { callText, get, path, query, remove } from "./api.js";
import { actionButtons, badge } from "./health.js";
import { OFFSETS, RATE, RECORDS, chart } from "./chart.js";
import { QUEUE_KEYS, letters } from "./letters.js";
import { paceOf } from "./live.js";
import { form } from "./config.js";
import { configHistory } from "./config-history.js";
import { problemSections } from "./problems.js";
import { startResync, tableChangesCard } from "./resync.js";
import { filesCard } from "./sink-files.js";
import { snapshotCard, startSnapshot } from "./snapshot.js";
import { verificationCard } from "./verification.js";
import { viewsCard } from "./views.js";

const TABS = { "": "Overview", config: "Configuration", history: "History", offsets: "Offsets", letters: "Dead letters", log: "Log" };

/** Whether it is a CDC source whose tables the node can read. */
const isCdc = profile => Boolean(profile.cdc_prefix && profile.can_verify);

export async function show({ main, life, parts: [name, tab = ""], parameters }) {
  const at = path`/connectors/${name}`, own = `#/connector/${encodeURIComponent(name)}`;
  const info = await get(at, life.signal);
  let revision = null;
  const health = h("span"), origin = h("span"), lead = h("p.lead", {}, info.type, " · ", info.config["connector.class"], origin);
  const tabs = Object.entries(TABS).filter(([key]) => key !== "letters" || info.type === "sink");
  const place = h("div");
  const refresh = () => look();
  const buttons = actionButtons(refresh);
  const snapshot = h("button.admin", { type: "button", hidden: true, onclick: () => startSnapshot(name).then(refresh) }, "Start snapshot…");
  const resync = h("button.admin", { type: "button", hidden: true, onclick: () => startResync(name).then(refresh) }, "Resynchronize table…");
  const destroy = async () => {
    const text = "Its offsets are kept: a new connector with this name resumes from them.";
    // The server writes each statement, because only it knows presets and the other connectors.
    const warning = await get(`/v1${at}/leftovers`).then(
      ({ leftovers }) => leftovers.map(({ actions, diagnostic: { message, remedies } }) => h("p", {}, `The ${message}. `,
        remedies.map((remedy, index) => [`${remedy.instruction}: `, h("code", {}, actions[index])]))),
      error => h("p", {}, `What it leaves on its servers is not known: ${error.message}`));
    const whole = info.type === "source" && h("p", {}, "To leave nothing behind, remove ",
      h("a", { href: path`#/pipeline/${name}` }, "its pipeline"), " instead.");
    const done = await ask(`Delete ${name}?`, [h("p", {}, text), warning, whole], "Delete", () => remove(at), { danger: true });
    if (done) { toast(`Deleted: ${name}`); location.hash = "#/pipelines"; }
  };
  fill(main,
    h("div.head", {}, h("div.grow", {}, h("div.crumb", {}, h("a", { href: "#/pipelines" }, "Pipelines"), " / ", h("a", { href: "#/connectors" }, "Connectors")), h("div.row", {}, h("h1", {}, name), health), lead),
      h("div.row", {}, snapshot, resync, buttons.elements, h("button.danger.admin", { type: "button", onclick: destroy }, "Delete"))),
    h("nav.tabs", { "aria-label": "Connector tabs" }, tabs.map(([key, text]) =>
      h("a", { href: own + (key && `/${key}`), "aria-current": key === tab ? "page" : null }, text))),
    place);
  const context = { name, at, info, life, parameters, own, refresh, profile: {} };
  const after = await ({ "": overview, config, history: configHistory, offsets, letters: dead, log }[tab] || overview)(place, context);
  const look = life.watch(async signal => {
    const now = await get(`/v1${at}/health`, signal);
    if (now.revision && now.revision !== revision) {
      if (revision) Object.assign(info, await get(at, signal));
      revision = now.revision;
    }
    if (health.textContent.toUpperCase() !== now.health) fill(health, badge(now.health));
    const placement = [null, "static"].includes(now.placement) ? "" : ` · ${now.placement} placement${now.location ? `, from ${now.location}` : ""}`;
    if (origin.textContent !== placement) origin.textContent = placement;
    buttons.update([now]);
    snapshot.hidden = resync.hidden = !isCdc(context.profile) || now.progress !== null || !["HEALTHY", "DEGRADED"].includes(now.health);
    await after?.(now, signal);
  });
  // The node may have to ask a plugin that hangs, so the health does not wait for the profile.
  get(`/v1${at}/definition`, life.signal).then(({ profile = {} }) => {
    context.profile = profile;
    refresh();
  }, error => life.signal.aborted || toast(error.message, true));
  return name;
}

const hasDeadLetters = ({ cause_kinds, problems }, info) => info.config["errors.deadletterqueue.topic.name"]
  && (cause_kinds.includes("skipped_records") || problems.some(({ diagnostic }) => diagnostic.kind.name === "skipped_records"));

function overview(place, context) {
  const { at } = context;
  const problems = problemSections({ refresh: context.refresh });
  const toLetters = h("p", { hidden: true }, h("a.button", { href: `${context.own}/letters` }, "View dead letter records"));
  const charts = h("div.cards"), tasks = h("tbody"), events = h("tbody"), figures = h("dl.figures");
  const snapshot = snapshotCard(context.name, context.refresh);
  const verification = verificationCard(context.name, context.refresh);
  const tableChanges = tableChangesCard(context.name, context.refresh);
  const files = filesCard(context.name);
  const views = context.info.type === "sink" && viewsCard(context.name, `/v1${at}`, context.life);
  fill(place, problems.element, problems.notes, toLetters, tableChanges.element, snapshot.element, figures, files.element, views, verification.element, charts,
    h("section.card", {}, h("header", {}, h("h2", {}, "Tasks")), table("Tasks", [["Task"], ["State"], ["Activity"], ["Lag", "num"], ["Node"]], tasks)),
    h("section.card.gap", {}, h("header", {}, h("h2", {}, "Events")), table("Events", [["Time"], ["Event"], ["Message"]], events)));
  return async (now, signal) => {
    const [status, progress, metrics, told] = await Promise.all([
      get(`${at}/status`, signal).catch(error => { if (error.status === 404) return { tasks: [], connector: {} }; throw error; }),
      get(`/v1${at}/progress`, signal), get(`/v1${at}/metrics`, signal), get(`/v1${at}/events`, signal)]);
    problems.update(now);
    toLetters.hidden = !hasDeadLetters(now, context.info);
    const figure = (name, value, unit) => h("div", {}, h("dt", {}, name), h("dd", {}, value, unit && h("small", {}, ` ${unit}`)));
    const phase = progress.tasks.map(task => task.progress).find(told => told && (told.percent !== null || told.phase));
    fill(figures, figure("Throughput", rate(metrics.records_per_second.at(-1)), "records/s"),
      now.lag !== null && figure("Lag", short(now.lag), now.lag === 1 ? "offset" : "offsets"),
      now.unsent_dead_letters > 0 && figure("Dead letter records not resent", h("a", { href: `${context.own}/letters` }, short(now.unsent_dead_letters))),
      phase && figure("Phase", phase.phase),
      phase?.lag_ms != null && figure("Replication lag", short(phase.lag_ms), "ms"));
    snapshot.update(now.progress ? progress.tasks : []);
    tableChanges.update(isCdc(context.profile));
    verification.update(context.info.type === "sink" && context.profile.can_verify);
    fill(charts, chart("Throughput", metrics.timestamps, metrics.records_per_second, RATE),
      metrics.lag.some(lag => lag !== null) && chart("Lag", metrics.timestamps, metrics.lag, OFFSETS),
      metrics.failed_records.some(failed => failed) && chart("Failed records", metrics.timestamps, metrics.failed_records, RECORDS, "warn"));
    if (!tasks.querySelector("details[open]")) fill(tasks, taskRows(status, now, progress));
    fill(events, told.events.slice(-40).reverse().map(event => h("tr", {}, h("td.time", {}, time(event.timestamp)),
      h("td", {}, event.kind, event.task !== null && ` (task ${event.task})`), h("td.wide", {}, h("span.clip", { title: event.text }, event.text)))));
    if (context.info.type === "sink") await files.update(now, signal);
  };
}

const STATES = { RUNNING: "good", FAILED: "bad" };

function taskRows(status, now, progress) {
  const all = [...(status.connector.trace ? [{ ...status.connector, id: "connector" }] : []), ...status.tasks];
  if (!all.length) return h("tr", {}, h("td.empty", { colspan: "5" }, "No tasks are running."));
  return all.map(task => {
    const of = now.tasks.find(other => other.id === task.id), told = progress.tasks.find(other => other.id === task.id)?.progress;
    const doing = [told?.phase, of && `last progress ${ago(Date.now() - of.ms_since_progress)} ago`, of?.guarantee?.replaceAll("_", " ")].filter(Boolean).join(", ");
    const trace = task.trace && h("details", {}, h("summary", {}, task.trace.split("\n")[0].slice(0, 300)), h("pre.sunk", { tabindex: "0" }, task.trace));
    return h("tr", {}, h("td", {}, String(task.id)), h("td", {}, state(task.state.toLowerCase(), STATES[task.state])),
      h("td.wide", {}, trace || doing), h("td.num", {}, of?.lag == null ? "" : short(of.lag)), h("td.soft", {}, task.worker_id));
  });
}

async function config(place, { name, life }) {
  await form(place, { name, life });
}

async function dead(place, context) {
  const queueOf = () => context.info.config["errors.deadletterqueue.topic.name"];
  let queue = null, update = null;
  async function draw() {
    queue = queueOf();
    update = queue ? await letters(place, context) : null;
    if (!queue) fill(place, h("p.empty", {}, `This connector has no dead letter queue. Set ${QUEUE_KEYS} in its `,
      h("a", { href: `${context.own}/config` }, "configuration"), " to keep the records that fail."));
  }
  await draw();
  return (now, signal) => queueOf() === queue ? update?.(now, signal) : draw();
}

async function offsets(place, { at, life, name }) {
  const note = h("p.soft"), body = h("tbody"), edit = h("button.admin", { type: "button", hidden: true }, "Edit"), reset = h("button.danger.admin", { type: "button", hidden: true }, "Reset all");
  fill(place, h("section.card", {}, h("header", {}, h("h2", {}, "Committed offsets"), h("span.grow"), edit, reset),
    table("Offsets", [["Partition"], ["Offset"]], body), h("div.pad", {}, note)));
  let stored = "";
  const draw = text => {
    stored = text;
    const known = JSON.parse(quoteNumbers(stored));
    fill(body, known.offsets.length ? known.offsets.map(({ partition, offset }) => h("tr", {}, h("td.mono", {}, words(partition)), h("td.mono", {}, words(offset))))
      : h("tr", {}, h("td.empty", { colspan: "2" }, "No offsets are committed yet.")));
  };
  edit.addEventListener("click", () => {
    const text = h("textarea", { rows: "12", "aria-label": "Offsets as JSON", spellcheck: "false" });
    text.value = pretty(stored);
    ask(`Offsets of ${name}`, [h("p.soft", {}, "An offset of null resets its partition."), text], "Save", async () => {
      toast(JSON.parse(await callText("PATCH", `${at}/offsets`, text.value)).message);
      refresh();
    });
  });
  reset.addEventListener("click", () => ask(`Reset all offsets of ${name}?`, h("p", {}, "When it is resumed, it starts from the beginning and processes all records again."), "Reset",
    async () => { toast((await remove(`${at}/offsets`)).message); refresh(); }, { danger: true }));
  const refresh = await life.follow(signal => callText("GET", `${at}/offsets`, undefined, signal), draw, () => paceOf(body.childElementCount));
  return now => {
    const stopped = now.health === "STOPPED";
    edit.hidden = reset.hidden = !stopped;
    say(note, stopped ? "The connector is stopped: its offsets can be changed." : "Stop the connector to change its offsets; resume it afterwards.");
  };
}

/** JSON with its numbers as strings: JavaScript rounds numbers above 2^53. */
const quoteNumbers = json => json.replace(/"(?:[^"\\]|\\.)*"|(-?\d[\d.eE+-]*)/g, (token, number) => number ? `"${number}"` : token);

const words = map => map === null ? "none" : Object.entries(map).map(([key, value]) => `${key}: ${typeof value === "object" ? JSON.stringify(value) : value}`).join(", ");

function log(place, { at }) {
  const lines = h("div.log", { tabindex: "0", role: "log", "aria-label": "Log lines" }), follow = h("input", { type: "checkbox", checked: true });
  const empty = h("p.empty", {}, "No log lines since this node started.");
  fill(place, h("section.card", {}, h("header", {}, h("h2", {}, "Log of this node"), h("span.grow"), h("label", {}, follow, " Follow")), empty, lines));
  let next = 0;
  return async (now, signal) => {
    const told = await get(query(`/v1${at}/logs`, { after: next }), signal);
    next = told.next;
    lines.append(...told.lines.map(line => h("div", {}, h("time", {}, time(line.timestamp).slice(0, 12)), h(`span.${line.level}`, {}, line.level),
      h("p", { title: line.target }, line.task !== null && `task ${line.task}: `, line.text))));
    while (lines.childElementCount > 5000) lines.firstElementChild.remove();
    empty.hidden = lines.childElementCount > 0;
    if (follow.checked && told.lines.length) lines.scrollTop = lines.scrollHeight;
  };
}

