// The nodes, their disks, and how the partitions are.
import { bytes, count, counted, fill, h, state, table } from "./dom.js";
import { get } from "./api.js";

export function show({ main, life }) {
  const title = h("h1", {}, "Cluster"), lead = h("p.lead", {}, "…"), figures = h("dl.figures"), body = h("tbody");
  fill(main, h("div.head", {}, h("div.grow", {}, title, lead)), figures,
    h("section.card", {}, table("Nodes", [["Node"], ["State"], ["Address"], ["Leaders", "num"], ["Replicas", "num"], ["Data", "num"], ["Disk"]], body)));
  life.watch(async signal => {
    const now = await get("/v1/cluster", signal);
    const gone = now.nodes.filter(node => node.fenced).length;
    fill(title, now.offline ? `${counted(now.offline, "partition")} ${now.offline === 1 ? "has" : "have"} no leader` : gone ? `${count(gone)} of ${count(now.nodes.length)} nodes ${gone === 1 ? "is" : "are"} offline`
      : now.under_replicated ? `${counted(now.under_replicated, "partition")} ${now.under_replicated === 1 ? "is" : "are"} under-replicated` : now.nodes.length === 1 ? "The node is healthy" : `All ${count(now.nodes.length)} nodes are healthy`);
    fill(lead, `Cluster ${now.id}`);
    const figure = (name, value) => h("div", {}, h("dt", {}, name), h("dd", {}, count(value)));
    fill(figures, figure("Nodes", now.nodes.length), figure("Topics", now.topics), figure("Partitions", now.partitions), figure("Under-replicated", now.under_replicated), figure("Offline partitions", now.offline));
    fill(body, now.nodes.map(node => h("tr", {}, h("td.name", {}, String(node.id)),
      h("td", {}, node.fenced ? state("Offline", "bad") : node.behind ? state(`${count(node.behind)} out of sync`, "warn") : state("Healthy", "good"), node.id === now.controller && [" ", h("span.tag", {}, "controller")]),
      h("td.mono", {}, `${node.host}:${node.port}`, node.rack && ` (${node.rack})`), h("td.num", {}, count(node.leads)), h("td.num", {}, count(node.replicas)),
      h("td.num", {}, node.disks.length ? bytes(node.disks.reduce((sum, disk) => sum + disk.bytes, 0)) : "–"), h("td", {}, node.disks.map(disk)))));
  }, 10000);
  return "Cluster";
}

function disk(one) {
  const used = one.total ? 1 - one.usable / one.total : null;
  const bar = used !== null && h("div.bar", { role: "img", "aria-label": `${Math.round(used * 100)} % of the disk is used` }, h("i"));
  if (bar) bar.firstChild.style.width = `${used * 100}%`;
  return h("div", {}, h("div.mono.small", {}, one.path), one.error ? state(one.error, "bad") : bar, one.usable !== null && h("div.small.soft", {}, `${bytes(one.usable)} free`));
}
