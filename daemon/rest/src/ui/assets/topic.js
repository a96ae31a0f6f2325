// One topic: its partitions and its configuration.
import { ask, count, counted, field, fill, h, recordCount, say, sizes, state, table, toast, withCode } from "./dom.js";
import { get, patch, path, remove } from "./api.js";
import { produce } from "./topic-produce.js";
import { browse } from "./topic-records.js";
import { configWarning, deletionWarning } from "./topic-use.js";

const TABS = { "": "Records", partitions: "Partitions", config: "Configuration" };

const button = (kind, text, action, label) =>
  h(`button.${kind}`, { type: "button", "aria-label": label, onclick: () => action().catch(error => toast(error.message, true)) }, text);

export async function show({ main, life, parts: [name, tab = ""], parameters }) {
  const at = `/v1${path`/topics/${name}`}`, own = `#/topic/${encodeURIComponent(name)}`;
  const lead = h("p.lead"), place = h("div");
  let topic = null, shownConfigs = "";
  const destroy = async () => {
    const content = [await deletionWarning(name), h("p", {}, "All its records are deleted permanently.")];
    if (await ask(`Delete topic ${name}?`, content, "Delete", () => remove(at), { danger: true })) { toast(`Deleted: ${name}`); location.hash = "#/topics"; }
  };
  const refresh = await life.follow(signal => get(`${at}?count=true`, signal), now => {
    topic = now;
    const records = topic.partitions.reduce((sum, partition) => sum + (partition.end ?? 0) - (partition.start ?? 0), 0);
    say(lead, `${recordCount(topic.counted_records, records)}, ${sizes(topic.partitions)}, ${counted(topic.partitions.length, "partition")}`);
    if (tab === "partitions") partitions(place, topic);
    if (tab === "config" && shownConfigs !== JSON.stringify(topic.configs)) configs(place, at, topic, () => refresh());
    shownConfigs = JSON.stringify(topic.configs);
  });
  fill(main, h("div.head", {}, h("div.grow", {}, h("div.crumb", {}, h("a", { href: "#/topics" }, "Topics")), h("h1", {}, name), lead),
    button("admin", "Produce a record…", () => produce(at, name)), button("danger.admin", "Delete", destroy)),
  h("nav.tabs", { "aria-label": "Topic tabs" }, Object.entries(TABS).map(([key, text]) =>
    h("a", { href: own + (key && `/${key}`), "aria-current": key === tab ? "page" : null }, text))), place);
  if (!["partitions", "config"].includes(tab)) await browse(place, { at, own, topic, life, parameters });
  return name;
}

function partitions(place, topic) {
  const body = h("tbody", {}, topic.partitions.map(partition => {
    const behind = partition.replicas.filter(node => !partition.in_sync.includes(node));
    const told = partition.leader === null ? state("No leader", "bad") : behind.length ? state(`Node ${behind.join(", ")} out of sync`, "warn") : state("In sync", "good");
    return h("tr", {}, h("td.name", {}, String(partition.partition)), h("td.num", {}, partition.leader ?? "–"), h("td.num", {}, partition.replicas.join(", ")), h("td", {}, told),
      h("td.num", {}, count(partition.start)), h("td.num", {}, count(partition.end)), h("td.num", {}, sizes([partition])));
  }));
  fill(place, h("section.card", {},
    table("Partitions", [["Partition"], ["Leader", "num"], ["Replicas", "num"], ["State"], ["Start", "num"], ["End", "num"], ["Size", "num"]], body)));
}

function configs(place, at, topic, refresh) {
  async function change(config) {
    const value = h("input", { type: "text" });
    value.value = config.value ?? "";
    const content = [await configWarning(topic.name, config.name), h("p.soft", {}, withCode(config.documentation)), field("Value (empty: the broker's default)", value)];
    if (await ask(config.name, content, "Save", () => patch(at, { configs: { [config.name]: value.value === "" ? null : value.value } }))) refresh();
  }
  const body = h("tbody", {}, topic.configs.map(config => h("tr", {}, h("td.name.mono", {}, config.name), h("td.mono", {}, config.value ?? "–"),
    h("td", {}, config.source === "topic" ? h("span.tag", {}, "topic override") : h("span.soft", {}, config.source)), h("td.soft.small.wide", {}, withCode(config.documentation)),
    h("td", {}, !config.read_only && button("admin", "Edit…", () => change(config), `Edit ${config.name}`)))));
  fill(place, h("section.card", {}, table("Configuration", [["Key"], ["Value"], ["Source"], ["Description"], ["Actions"]], body)));
}
