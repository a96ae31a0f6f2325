// The view "Add a target": the last two steps of "New pipeline", for the topics of a pipeline that exists.
import { get, path } from "./api.js";
import { copyable, fill, h, heading } from "./dom.js";
import { SavedInput } from "./saved-input.js";
import { createConnectors } from "./wizard-create.js";
import { JOBS } from "./wizard-jobs.js";
import { reviewStep, tablesSummary } from "./wizard-review.js";
import { nameCard, targetStep } from "./wizard-steps.js";
import { Wizard, endOf } from "./wizard.js";

const TITLE = "Add a target";
/** The job whose targets read what a source with this preset sends. */
const JOB_OF_PRESET = { changes: JOBS.database, table: JOBS.folder };

/** The key that selects a pipeline's topics. A pattern also has future tables, but only fits the usual names. */
function subscription(pipeline, prefix) {
  const topics = pipeline.topics.filter(topic => !topic.startsWith("__"));
  if (prefix && topics.every(topic => topic.startsWith(`${prefix}.`))) {
    return { "topics.regex": `${prefix.replaceAll(".", "[.]")}[.].*` };
  }
  return topics.length ? { topics: topics.join(",") } : null;
}

/** The offsets of a deleted sink would make a new one with its name skip records. */
async function takenNames(signal) {
  const [connectors, groups] = await Promise.all([get("/connectors", signal), get("/v1/groups", signal)]);
  return new Set([...connectors, ...groups.map(({ name }) => /^connect-(.*)/.exec(name)?.[1])]);
}

/** What the new target gets from the pipeline's source. */
async function summarize({ name }, signal) {
  const { has_tables: hasTables, tables, tables_error: error } = await get(path`/v1/pipelines/${name}/settings`, signal);
  if (!hasTables) {
    return { read: h("p", {}, `All rows that ${name} has imported, and each new one.`), hidden: h("p", {}, "Only what the source hides.") };
  }

  const earlier = h("p", {}, "Values from before a mask or an exclusion do not reach the new target.");
  if (error) {
    return { read: h("p", {}, `All tables of ${name}, which cannot be listed now: ${error}`), hidden: [h("p", {}, "What the source hides."), earlier] };
  }

  const { read, hidden } = tablesSummary(tables.filter(table => table.is_selected), false);
  return { read, hidden: [hidden, earlier] };
}

function steps(wizard, pipeline, taken) {
  const { sink, saved } = wizard;
  const [naming, name] = nameCard("Target name", "The name of its sink connector.");
  wizard.name = pipeline.name;

  name.value = `${pipeline.name}-sink`;
  for (let number = 2; taken.has(name.value); number++) name.value = `${pipeline.name}-sink-${number}`;
  saved.keep("name", name);

  async function join() {
    await sink.ready;
    sink.draft.name = name.value.trim();
    if (!sink.draft.name) throw new Error("The target needs a name.");
    if ((await takenNames()).has(sink.draft.name)) throw new Error(`A connector ${sink.draft.name} exists, or has left offsets. Choose another name.`);
  }

  const review = reviewStep(wizard, {
    action: "Add target",
    summarize: () => summarize(pipeline, wizard.signal),
    create: () => createConnectors(saved, [sink.draft], join),
  });
  return [{ ...targetStep(wizard, review, join), content: [naming, sink.element] }, review];
}

/** For a pipeline that no target of the wizard fits. */
function otherWay({ kind }, topics) {
  const link = (href, text) => h("a", { href }, text);
  if (kind === "mirror") {
    return h("p", {}, "A mirror keeps one copy. For another target, create a ", link("#/new-pipeline", "new pipeline"), " from the same database.");
  }
  if (!topics) return h("p", {}, "The source has no topic yet. Come back once it has sent a record.");

  return [
    h("p", {}, "The sink's keys depend on what this source sends. ", link("#/new", "Create a sink connector"), " with this key:"),
    copyable(Object.entries(topics).flat().join("="), "Copy"),
  ];
}

export async function show({ main, life, parts: [name] }) {
  const { signal } = life;
  const [pipeline, { plugins }, taken] = await Promise.all([get(path`/v1/pipelines/${name}`, signal), get("/v1/plugins", signal), takenNames(signal)]);
  const { profile = {} } = await get(path`/v1/connectors/${pipeline.source?.name ?? name}/definition`, signal);

  const job = JOB_OF_PRESET[profile.preset];
  const topics = subscription(pipeline, profile.cdc_prefix);
  const crumb = h("a", { href: path`#/pipeline/${name}` }, name);
  if (!job || !topics) {
    fill(main, heading(crumb, TITLE), otherWay(pipeline, topics));
    return TITLE;
  }

  const linkKeys = () => ({ preset: profile.preset, ...topics });
  const saved = new SavedInput(`add-target/${name}`);
  const sink = endOf(plugins, job.targets, { role: "sink", title: "Target", linkKeys, life, saved });
  fill(main, h("div.wizard", {},
    heading(crumb, TITLE, "The new target reads the pipeline's topics. Nothing changes before you have reviewed it."),
    new Wizard({ sink, life, saved }, wizard => steps(wizard, pipeline, taken)).elements));
  return TITLE;
}
