// The view that creates a connector: cards by system and job, then the form.
import { choice, field, fill, h } from "./dom.js";
import { get, isAdmin, query } from "./api.js";
import { findPlugin, isCdc, jobs } from "./catalog.js";
import { form } from "./config.js";

const TITLE = "New connector";

export async function show({ main, life, parameters }) {
  const { plugins } = await get("/v1/plugins", life.signal);
  const all = jobs(plugins), asked = parameters.get("class");
  const kind = asked && (findPlugin(plugins, asked)?.class ?? asked);
  const job = all.find(({ id }) => id === parameters.get("job"));
  if (!job && !kind) {
    fill(main, head(h("a", { href: "#/connectors" }, "Connectors"), TITLE), section(all, "source", "Sources", "read into topics"), section(all, "sink", "Sinks", "write from topics"));
    return TITLE;
  }
  const chosen = kind || job.classes[0][0], place = h("div");
  const variants = job?.classes.length > 1 && field(job.variant ?? "Configuration keys of",
    choice(job.classes, chosen, { onchange: event => { location.hash = query("#/new", { job: job.id, class: event.target.value }); } }));
  fill(main, head(h("a", { href: "#/new" }, TITLE), job ? `${job.system} ${job.type}: ${job.job}` : TITLE, job?.about ?? chosen, variants), place);
  const presets = job && isAdmin() && (job.type === "sink" || isCdc({ class: chosen })) ? await preservingNulls(life) : {};
  await form(place, { name: "", kind: chosen, config: { "connector.class": chosen, ...presets }, examples: { "connection.url": job?.url }, life });
  return TITLE;
}

/** The keys that stop the worker's JsonConverter from replacing a null with its field's default. */
async function preservingNulls(life) {
  const { settings } = await get("/v1/diagnostics", life.signal);
  const presets = {};
  for (const converter of ["key.converter", "value.converter"]) {
    const name = `worker.${converter}`;
    if (settings[name]?.value.split(".").at(-1) !== "JsonConverter") continue;
    // A connector's converter keys apply only if it names the class, and then replace all of the worker's.
    for (const [key, { value }] of Object.entries(settings)) {
      if (key === name || key.startsWith(`${name}.`)) presets[key.slice("worker.".length)] = value;
    }
    presets[`${converter}.replace.null.with.default`] = "false";
  }
  return presets;
}

const head = (crumb, title, lead, aside) =>
  h("div.head", {}, h("div.grow", {}, h("div.crumb", {}, crumb), h("h1", {}, title), lead && h("p.lead", {}, lead)), aside);

const card = ({ id, system, job, about }) =>
  h("li", {}, h("a.card.job", { href: query("#/new", { job: id }) }, h("span.row", {}, h("strong", {}, system), " ", h("span.tag", {}, job)), " ", h("span.soft", {}, about)));

const section = (all, type, title, about) => h("section", { "aria-label": title },
  h("h2", {}, title, " ", h("span.soft.plain", {}, about)), h("ul.jobs", {}, all.filter(job => job.type === type).map(card)));
