// The cards of a pipeline's source, its topics and its sinks.
import { path, query } from "./api.js";
import { breakable, bytes, clock, counted, fill, h, rows, say, short } from "./dom.js";
import { badge } from "./health.js";
import { progressText, setBar } from "./snapshot.js";

/** Up to this many topics of a source are named. More are shown as one group. */
export const MAX_NAMED_TOPICS = 3;

/** What a connector reads or writes, or else its class. */
export const addressOf = connector => connector.address || connector.class;

function connectorCard({ name, title }) {
  const health = h("span");
  const address = h("div.mono");
  const letters = h("a.finding.warning", { href: path`#/connector/${name}/letters` });
  const about = h("p.finding.soft");
  const bar = h("progress", { max: "100", hidden: true, "aria-label": "Snapshot progress" });

  return {
    element: h("section.card.stage", { "aria-label": `${title} ${name}` },
      h("div.row.apart", {}, h("h2", {}, title), health), h("a", { href: path`#/connector/${name}` }, name), address, about, letters, bar),
    update({ connector, facts, progress }) {
      fill(health, badge(connector.health));
      say(address, addressOf(connector));
      say(about, facts.filter(Boolean).join("\n"));
      say(letters, `${counted(connector.unsent_dead_letters, "dead letter record")} not resent`);
      letters.hidden = !connector.unsent_dead_letters;
      bar.hidden = !progress;
      if (progress) setBar(bar, progress.percent);
    },
  };
}

function topicsCard() {
  const link = h("a");
  const names = h("div.mono.clip");
  return {
    element: h("section.card.stage", { "aria-label": "Topics" }, h("h2", {}, "Topics"), link, names),
    update({ topics, totals: { topics: total, topic_prefix: start } }) {
      say(link, counted(total, "topic"));
      fill(names, breakable((total > MAX_NAMED_TOPICS && patternFrom(start)) || topics.join(", ")));
      link.href = query("#/topics", { find: start });
    },
  };
}

function patternFrom(start) {
  const prefix = start.slice(0, start.lastIndexOf(".") + 1);
  return prefix ? `${prefix}*` : null;
}

/** Such as `shop.public.*`; null if the names have no common prefix. A source's heartbeats have another beginning. */
export const patternOf = topics => patternFrom(commonStart(topics.filter(topic => !topic.startsWith("__"))));

function commonStart([first = "", ...others]) {
  let start = first;
  while (!others.every(other => other.startsWith(start))) start = start.slice(0, -1);
  return start;
}

/** `update` takes the pipeline, and the progress of its source's snapshot if one is running. */
export function stages(describeVerification) {
  const element = h("div.milestones");

  function update({ source, topics, totals, sinks, slot_bytes: slotBytes }, progress) {
    const stage = (title, connector, facts, more) => ({ title, name: connector.name, connector, facts, ...more });
    const ofSource = [progress && progressText(progress), slotBytes !== null && `${bytes(slotBytes)} of WAL in the slot`];
    const ofSink = sink => [
      sink.current_as_of_ms && `Complete until ${clock(sink.current_as_of_ms)}`,
      sink.lag !== null && `Lag: ${counted(sink.lag, "offset", short)}`,
      describeVerification(sink),
      sink.shared_with.length > 0 && `Shared with ${sink.shared_with.join(", ")}`,
    ];

    const all = [
      source && stage("Source", source, ofSource, { progress }),
      { title: "Topics", topics, totals },
      ...sinks.map(sink => stage("Target", sink, ofSink(sink))),
    ];
    rows(element, all.filter(Boolean), ({ title, name }) => `${title} ${name}`, one => one.topics ? topicsCard() : connectorCard(one));
  }

  return { element, update };
}
