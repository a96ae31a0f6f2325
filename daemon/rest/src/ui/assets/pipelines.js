// The home page: each pipeline with how far its data has arrived, and the connectors that belong to none.
import { alertStatus } from "./alerts.js";
import { get, path } from "./api.js";
import { completeness } from "./completeness.js";
import { CONNECTOR_COLUMNS, byUrgency, connectorRow } from "./connector-row.js";
import { breakable, clock, count, counted, duration, fill, h, rate, rows, say, short, table, withCode } from "./dom.js";
import { ORDER, badge, isUnhealthy } from "./health.js";
import { pager } from "./pager.js";
import { addressOf } from "./pipeline-stages.js";
import { stateCounts } from "./pipeline-tables.js";
import { sentenceOf } from "./problem-card.js";
import { problemsIn } from "./problems.js";
import { progressText } from "./snapshot.js";
import { jobCards } from "./wizard-jobs.js";

const COLUMNS = [["Pipeline"], ["Health"], ["Tables", "num"], ["Complete until", "num"], ["Records/s", "num"]];
const NONE = "No pipelines yet. A pipeline is a source, its topics, and the sinks that read them.";
/** The rows that are shown until the user asks for more. */
const FIRST = 100;

const connectorsOf = ({ source, sinks }) => [source, ...sinks].filter(Boolean);
const hasTables = ({ kind }) => ["mirror", "database"].includes(kind);

/** A cell with a value, and a line below it. */
function twoLines(kind) {
  const value = h("span");
  const below = h("div.soft.small");
  return { element: h(`td.${kind}`, {}, value, below), update(text, remark) {
    say(value, text);
    say(below, remark || "");
  } };
}

/** The cause of a problem, unless its sentence is that already, and the first step of its action. */
function helpLines({ headline, summary, action, combined_action: combined }) {
  const [step] = combined ?? action;
  const text = step?.sql ?? step?.command;
  return [
    headline && h("div.soft.small.clip.sentence", {}, withCode(summary)),
    step && h("div.small.clip", {}, h("strong", {}, "First step: "), withCode(step.instruction), text && [": ", h("code", {}, text)]),
  ];
}

/** The first problem, or else the progress of a snapshot, or else what needs a look. */
function remarkOf({ explanations = [], sinks }, progress) {
  const problems = problemsIn(explanations);
  if (problems.length) return [withCode(sentenceOf(problems[0])), problems.length > 1 && ` (and ${counted(problems.length - 1, "more problem")})`];
  if (progress) return progressText(progress);

  const risks = explanations.filter(({ level }) => level === "risk").length;
  const letters = sinks.reduce((sum, sink) => sum + (sink.unsent_dead_letters ?? 0), 0);
  return [risks && counted(risks, "note"), letters && counted(letters, "dead letter record")].filter(Boolean).join(", ");
}

/** The two lines that say how far the data has arrived. Only a database's tables have a time. */
function arrival(pipeline) {
  const { untilMs, ageMs, where } = completeness(pipeline);
  if (untilMs) return [clock(untilMs), `${duration(ageMs)} ago${where}`];
  if (!pipeline.sinks.length) return ["–", "no target"];

  const lag = pipeline.lag !== null && `lag: ${counted(pipeline.lag, "offset", short)}`;
  return [hasTables(pipeline) ? "Not known" : "–", lag];
}

function row({ name, kind }) {
  const route = h("div.soft.small.plain.clip");
  const health = h("span");
  const remark = h("div.soft.small.clip.sentence");
  const help = h("div");
  const tables = twoLines("num");
  const until = twoLines("num");
  const speed = h("td.num");

  return {
    element: h("tr", {},
      h("td.name.wide", {}, h("a", { href: path`#/pipeline/${name}` }, breakable(name)), kind === "mirror" && [" ", h("span.tag.plain", {}, "mirror")], route),
      h("td.verdict.wide", {}, health, remark, help), tables.element, until.element, speed),
    update({ pipeline, source }) {
      const { active } = pipeline.totals;
      const unusual = stateCounts(pipeline.totals).filter(({ name }) => !["streaming", "dropped", "removed"].includes(name));
      const [problem] = problemsIn(pipeline.explanations ?? []);

      say(route, `${pipeline.source ? addressOf(pipeline.source) : "–"} → ${pipeline.sinks.map(sink => sink.name).join(", ") || "no target"}`);
      fill(health, badge(pipeline.health));
      fill(remark, remarkOf(pipeline, source?.progress));
      // A selection in a command stays while the command does.
      const lines = h("div", {}, problem && helpLines(problem));
      if (lines.textContent !== help.textContent) fill(help, lines);
      tables.update(hasTables(pipeline) ? count(active) : counted(active, "topic"), unusual.map(({ name, size }) => `${count(size)} ${name.replaceAll("_", " ")}`).join(", "));
      until.update(...arrival(pipeline));
      say(speed, rate(source?.records_per_second));
    },
  };
}

function verdict(pipelines, loose) {
  const unhealthy = list => list.filter(({ health }) => isUnhealthy(health)).length;
  const subjects = [
    unhealthy(pipelines) && counted(unhealthy(pipelines), "pipeline"),
    unhealthy(loose) && `${counted(unhealthy(loose), "connector")} without a pipeline`,
  ].filter(Boolean);

  if (subjects.length) return `${subjects.join(" and ")} ${unhealthy([...pipelines, ...loose]) === 1 ? "needs" : "need"} attention.`;
  if (!pipelines.length) return NONE;
  if (pipelines.some(({ health }) => health !== "HEALTHY")) return "No pipeline needs attention.";
  return pipelines.length === 1 ? "The pipeline is healthy." : `All ${count(pipelines.length)} pipelines are healthy.`;
}

export function show({ main, life }) {
  let pipelines = [];
  let connectors = new Map();

  const lead = h("p.lead", {}, "…");
  const find = h("input", { type: "search", hidden: true, placeholder: "Find a pipeline", "aria-label": "Find a pipeline", oninput: draw });
  const jobs = h("div.admin", { hidden: true }, jobCards());
  const body = h("tbody");
  const pages = pager(FIRST, draw);
  const list = h("section.card.home", { hidden: true }, table("Pipelines", COLUMNS, body), pages.element);
  const looseBody = h("tbody");
  const loosePages = pager(FIRST, draw);
  const looseList = h("section.card.gap", { hidden: true },
    h("header", {}, h("h2", {}, "Connectors without a pipeline")),
    table("Connectors without a pipeline", CONNECTOR_COLUMNS, looseBody), loosePages.element);
  const alerts = h("div");
  const toAll = h("a", { href: "#/connectors", hidden: true });

  fill(main,
    h("div.head", {}, h("div.grow", {}, h("h1", {}, "Pipelines"), lead), find,
      h("div.row.admin", {},
        h("a.button", { href: "#/new" }, "New connector"),
        h("a.button", { href: "#/new-mirror" }, "New mirror"),
        h("a.button.main", { href: "#/new-pipeline" }, "New pipeline"))),
    jobs, list, looseList, h("p", {}, toAll), alerts);

  function draw() {
    const members = new Set(pipelines.flatMap(connectorsOf).map(({ name }) => name));
    const loose = [...connectors.values()].filter(({ name }) => !members.has(name)).sort(byUrgency);
    const isWanted = ({ name }) => name.toLowerCase().includes(find.value.trim().toLowerCase());
    const found = pipelines.filter(pipeline => [pipeline, ...connectorsOf(pipeline)].some(isWanted));

    say(lead, verdict(pipelines, loose));
    say(toAll, `All connectors (${count(connectors.size)})`);
    toAll.hidden = !connectors.size;
    jobs.hidden = connectors.size > 0;
    find.hidden = pipelines.length + loose.length < 10 && !find.value;
    alerts.hidden = !connectors.size;
    list.hidden = !pipelines.length;
    looseList.hidden = !loose.length;

    const items = pages.take(found).map(pipeline => ({ pipeline, source: connectors.get(pipeline.source?.name) }));
    rows(body, items, ({ pipeline }) => pipeline.name, ({ pipeline }) => row(pipeline));
    rows(looseBody, loosePages.take(loose.filter(isWanted)), ({ name }) => name, connectorRow);
  }

  life.watch(async signal => {
    const [all, summaries] = await Promise.all([get("/v1/pipelines?tables=0", signal), get("/v1/connectors", signal)]);
    pipelines = all.sort((a, b) => ORDER.indexOf(a.health) - ORDER.indexOf(b.health));
    connectors = new Map(summaries.map(one => [one.name, one]));
    draw();
  });
  life.watch(async signal => { fill(alerts, await get("/v1/alerts", signal).then(alertStatus, () => null)); }, 15000);
  return "Pipelines";
}
