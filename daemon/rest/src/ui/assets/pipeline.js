// One pipeline of any kind: its problems first, and then its connectors, its tables and its query.
import { get, isAdmin, path, put, query } from "./api.js";
import { curlCommands } from "./commands.js";
import { completeness } from "./completeness.js";
import { fill, h, say, toast, withCode } from "./dom.js";
import { badge } from "./health.js";
import { paceOf } from "./live.js";
import { mirrorParts } from "./mirror.js";
import { applicationsCard } from "./pipeline-applications.js";
import { pipelineCharts } from "./pipeline-charts.js";
import { removePipeline } from "./pipeline-dialogs.js";
import { editPipeline } from "./pipeline-edit.js";
import { stages } from "./pipeline-stages.js";
import { FIRST_ROWS, tablesCard } from "./pipeline-tables.js";
import { verifiableSinks, verifications } from "./pipeline-verify.js";
import { isRepairStep, mayBeRepaired, repairPipeline } from "./pipeline-repair.js";
import { problemSections } from "./problems.js";
import { confirmResync, resyncText } from "./resync.js";
import { viewsCard } from "./views.js";

const connectorsOf = ({ source, sinks }) => [source, ...sinks].filter(Boolean);
const isHalted = ({ health }) => ["PAUSED", "STOPPED"].includes(health);
/** For the parts of the page that may be missing. The pipeline's health reports the cause. */
const optional = (to, signal) => get(to, signal).catch(() => null);

/** The history has no secret, also on a node without authentication. */
async function withoutSecrets({ name }) {
  const { versions } = await get(path`/v1/connectors/${name}/history`);
  return { name, config: versions.at(-1).config };
}

/** The commands are read each time that the user unfolds them. */
function commandsSection(current) {
  const place = h("div");

  async function ontoggle({ target }) {
    if (!target.open) return;
    await Promise.all(connectorsOf(current()).map(withoutSecrets)).then(
      connectors => fill(place, curlCommands(connectors)),
      error => fill(place, h("p.finding.error", {}, error.message)));
  }

  return h("details.gap.admin", { ontoggle }, h("summary", {}, "The commands that create these connectors"), place);
}

export async function show({ main, life, parts: [wanted] }) {
  let pipeline = await get(query(path`/v1/pipelines/${wanted}`, { tables: FIRST_ROWS }), life.signal);
  let lastResync = null;
  let isRemoving = false;

  const { name, kind } = pipeline;
  const at = path`/v1/pipelines/${name}`;
  const hasTables = ["mirror", "database"].includes(kind);

  function button(style, text, action) {
    const onclick = () => action().then(refresh, error => toast(error.message, true));
    return h(`button.${style}`, { type: "button", onclick }, text);
  }

  async function remove() {
    isRemoving = true;
    await removePipeline(name).finally(() => { isRemoving = false; });
  }

  const mirror = kind === "mirror" ? mirrorParts(() => pipeline, life, button) : null;
  const resync = mirror?.resync ?? ((table, maxDeletes) => confirmResync(pipeline.source.name, [table], maxDeletes));
  const repairButton = steps => steps.some(isRepairStep) && button("main.admin", "Repair…", () => repairPipeline(name));
  const problems = problemSections({ refresh, resync: mirror?.resync, repairButton });
  const tables = tablesCard({ button, refresh: () => refreshStatus(), resync, hasTables, estimateOf: mirror?.estimateOf });
  const applications = applicationsCard();
  const runs = verifications();
  const cards = stages(runs.describe);
  const verify = button("admin", "Verify", () => runs.start(pipeline));
  const repair = button("main.admin", "Repair pipeline…", () => repairPipeline(name));
  const addTarget = h("a.button.admin", { href: path`#/add-target/${name}` }, "Add a target");
  const summary = h("p.lead");
  const pause = button("operate", "Pause", () => put(`${at}/pause`));
  const resume = button("main.operate", "Resume", () => put(`${at}/resume`));
  const health = h("span");
  const notice = h("div.trouble.note.reports", { role: "status" });

  fill(main,
    h("div.head", {},
      h("div.grow", {},
        h("div.crumb", {}, h("a", { href: "#/pipelines" }, "Pipelines")), h("div.row", {}, h("h1", {}, name), health), summary),
      h("div.row", {}, repair, resume, pause, verify, addTarget, mirror?.buttons,
        button("admin", "Edit…", () => editPipeline(pipeline)), button("danger.admin", "Remove…", remove))),
    problems.element, cards.element, notice, problems.notes, mirror?.figures, pipelineCharts(() => pipeline, life),
    tables.element, applications.element, mirror?.migrations,
    viewsCard(name, at, life), commandsSection(() => pipeline));

  function draw(progress) {
    fill(health, badge(pipeline.health));
    say(summary, completeness(pipeline).sentence ?? "");
    verify.hidden = !verifiableSinks(pipeline).length;
    repair.hidden = !mayBeRepaired(pipeline);
    addTarget.hidden = !pipeline.source;
    pause.hidden = pipeline.sinks.every(isHalted);
    resume.hidden = !connectorsOf(pipeline).some(isHalted);

    const notes = [...pipeline.notes, lastResync && resyncText(lastResync)].filter(Boolean);
    if (notice.dataset.notes !== notes.join()) fill(notice, notes.map(note => h("p.finding", {}, withCode(note))));
    notice.dataset.notes = notes.join();

    problems.update(pipeline);
    cards.update(pipeline, progress);
    tables.update(pipeline);
    mirror?.update();
    applications.update(pipeline);
  }

  function refresh() {
    refreshStatus();
    refreshResync();
  }

  draw();
  const refreshStatus = life.watch(async signal => {
    // A run stores its result before it ends, so the pipeline that is read next has it.
    await runs.poll(pipeline, signal);
    const [now, sourceHealth] = await Promise.all([
      // The pipeline disappears before its removal has responded.
      get(query(at, tables.selection()), signal).catch(error => { if (!isRemoving) throw error; }),
      pipeline.source && optional(path`/v1/connectors/${pipeline.source.name}/health`, signal),
    ]);
    if (!now) return;

    pipeline = now;
    draw(sourceHealth?.progress);
  }, () => Math.min(Math.max(2000, pipeline.totals.tables), 5000));

  // Its report has each of its tables.
  const refreshResync = life.watch(async signal => {
    if (!hasTables || !pipeline.source || !isAdmin()) return;

    const before = lastResync?.state;
    lastResync = await optional(path`/v1/connectors/${pipeline.source.name}/resync`, signal);
    if (lastResync?.state !== before) refreshStatus();
  }, () => lastResync?.state === "running" ? 2000 : paceOf(lastResync?.tables.length ?? 0));
  return name;
}
