// One consumer group: how far behind, who reads what, and its offsets moved.
import { ask, atMost, choice, count, field, fill, h, recordCount, short, state, table, toast, totalOf } from "./dom.js";
import { get, patch, path, remove } from "./api.js";
import { STATES, words } from "./groups.js";
import { OFFSETS, chart } from "./chart.js";

export function show({ main, life, parts: [name] }) {
  const at = `/v1${path`/groups/${name}`}`;
  const health = h("span"), lead = h("p.lead"), place = h("div.cards"), offsets = h("tbody"), members = h("tbody");
  const move = h("button.admin", { type: "button", hidden: true, onclick: shift }, "Reset offsets…"), drop = h("button.danger.admin", { type: "button", hidden: true, onclick: destroy }, "Delete");
  fill(main, h("div.head", {}, h("div.grow", {}, h("div.crumb", {}, h("a", { href: "#/groups" }, "Groups")), h("div.row", {}, h("h1", {}, name), health), lead), move, drop), place,
    h("section.card", {}, h("header", {}, h("h2", {}, "Offsets")), table("Offsets", [["Topic"], ["Partition", "num"], ["Committed", "num"], ["End", "num"], ["Lag", "num"]], offsets)),
    h("section.card.gap", {}, h("header", {}, h("h2", {}, "Members")), table("Members", [["Client"], ["Address"], ["Assignment"]], members)));
  let group = null;

  async function destroy() {
    const done = await ask(`Delete group ${name}?`, h("p", {}, "Its committed offsets are deleted. A consumer that uses this group id again starts as its auto.offset.reset says."), "Delete", () => remove(at), { danger: true });
    if (done) { toast(`Deleted: ${name}`); location.hash = "#/groups"; }
  }

  async function shift() {
    const to = choice([["earliest", "earliest"], ["latest", "latest"], ["timestamp", "a time"], ["offset", "an offset"], ["shift", "shift by a number of offsets"]], "timestamp");
    const moment = h("input", { type: "datetime-local", step: "1" }), number = h("input", { type: "number", value: "0" });
    const topic = choice([["", "all"], ...[...new Set(group.offsets.map(offset => offset.topic))].map(topic => [topic, topic])], "");
    const now = new Date(Date.now() - new Date().getTimezoneOffset() * 60000 - 3600000);
    moment.value = now.toISOString().slice(0, 19);
    const times = field("Time", moment), numbers = field("Number", number), told = h("div", { role: "status" });
    const target = () => ({ earliest: "earliest", latest: "latest", timestamp: { timestamp: new Date(moment.value).getTime() }, offset: { offset: Number(number.value) }, shift: { shift: Number(number.value) } })[to.value];
    const request = dry => patch(`${at}/offsets`, { to: target(), topic: topic.value || undefined, dry_run: dry });
    let latest = 0;
    const look = async () => {
      // Responses can overtake each other, and only the last request describes what "Reset" would do.
      const own = ++latest, show = content => own === latest && fill(told, content);
      times.hidden = to.value !== "timestamp";
      numbers.hidden = !["offset", "shift"].includes(to.value);
      try {
        const { offsets: moved } = await request(true);
        show(h("pre.sunk", { tabindex: "0", "aria-label": "Changes" }, moved.map(one => `${one.topic}-${one.partition}: ${one.before === null ? "none" : count(one.before)} → ${count(one.after)}`).join("\n")));
      } catch (error) { show(h("p.finding.error", {}, error.message)); }
    };
    for (const control of [to, moment, number, topic]) control.addEventListener("change", look);
    look();
    const { connector } = group;
    // A sink may keep its offsets in its target, so only the sink itself can move them.
    const throughSink = async () => patch(path`/connectors/${connector}/offsets`, { offsets: (await request(true)).offsets.map(one =>
      ({ partition: { kafka_topic: one.topic, kafka_partition: one.partition }, offset: { kafka_offset: one.after } })) });
    const warning = connector && h("p.finding.warning", {}, `Sink ${connector} never writes the records that this skips, and writes those that it rewinds again.`);
    const done = await ask("Reset offsets", [warning, h("div.row", {}, field("To", to), times, numbers, field("Topic", topic)), told], "Reset",
      connector ? throughSink : () => request(false), { danger: Boolean(connector) });
    if (done) { toast("Offsets reset"); refresh(); }
  }

  const refresh = life.watch(async signal => {
    group = await get(`${at}?count=true`, signal);
    const busy = group.members.length > 0;
    const runs = Boolean(group.connector) && (await get(path`/v1/connectors/${group.connector}/health`, signal).catch(() => ({}))).health !== "STOPPED";
    move.hidden = busy || runs;
    drop.hidden = busy || Boolean(group.connector);
    fill(health, state(words(group.state), STATES[group.state]));
    fill(lead, `Lag: ${recordCount(...totalOf(group.offsets, "counted_lag", "lag"))}`, group.connector && [", the group of ", h("a", { href: `#/connector/${encodeURIComponent(group.connector)}` }, group.connector)],
      runs ? ". Stop the connector to reset its offsets." : busy && ". Offsets can be reset only while the group has no members.");
    fill(place, chart("Lag", group.history.timestamps, group.history.lag, OFFSETS));
    fill(offsets, group.offsets.length ? group.offsets.map(one => h("tr", {}, h("td.name", {}, h("a", { href: `#/topic/${encodeURIComponent(one.topic)}` }, one.topic)), h("td.num", {}, String(one.partition)),
      h("td.num", {}, count(one.committed)), h("td.num", {}, count(one.end)), h("td.num", {}, atMost(one.counted_lag, one.lag)))) : h("tr", {}, h("td.empty", { colspan: "5" }, "No committed offsets.")));
    fill(members, busy ? group.members.map(member => h("tr", {}, h("td.name", { title: member.id }, member.client), h("td", {}, member.host), h("td", {}, member.partitions ? member.partitions.join(", ") : "custom assignor")))
      : h("tr", {}, h("td.empty", { colspan: "3" }, "The group has no members.")));
  }, 10000);
  return name;
}
