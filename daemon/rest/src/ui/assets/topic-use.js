// What a change of a topic does to the connectors that use it.
import { get } from "./api.js";
import { h } from "./dom.js";

/** The names of the `sources` that write a topic, the `sinks` that read it, and the sinks whose dead letter `queues` it is. */
async function usersOf(topic, except) {
  const connectors = (await get("/v1/connectors")).filter(({ name }) => name !== except);
  const names = isWanted => connectors.filter(isWanted).map(({ name }) => name).join(", ");
  return {
    sources: names(({ type, topics }) => type !== "sink" && topics.includes(topic)),
    sinks: names(({ type, topics }) => type === "sink" && topics.includes(topic)),
    queues: names(({ dead_letters: queue }) => queue === topic),
  };
}

function warning(...sentences) {
  const text = sentences.filter(Boolean).join(" ");
  return text ? h("p.finding.warning", {}, h("strong", {}, "A pipeline uses this topic. "), text) : null;
}

/** Each of these resolves to a paragraph, or to null if the change harms no pipeline. */
export async function deletionWarning(topic) {
  const { sources, sinks, queues } = await usersOf(topic);
  return warning(
    sources && `It is written by ${sources}, which may have to read its data again.`,
    sinks && `It is read by ${sinks}. Records that are not written yet never reach their target.`,
    queues && `It has the dead letter records of ${queues}, which can then no longer be resent.`);
}

export async function produceWarning(topic) {
  const { sources, sinks } = await usersOf(topic);
  return warning(sources && `It is written by ${sources}. ${sinks ? `The record reaches ${sinks}` : "Later sinks get the record"} as if `
    + "it came from there, without masks or transforms, so a target can then differ from its source.");
}

/** For a dead letter record of `sink`, whose corrected value goes back to the topic. */
export async function correctionWarning(topic, sink) {
  const { sinks } = await usersOf(topic, sink);
  return warning(sinks && `It is also read by ${sinks}. A changed value is written there too, so a target can then differ from its source.`);
}

/** `key` is that of the topic's configuration. */
export async function configWarning(topic, key) {
  if (!/^(retention\.|cleanup\.policy|max\.message\.bytes)/.test(key)) return null;

  const { sources, sinks } = await usersOf(topic);
  if (key === "max.message.bytes") return warning(sources && `A lower limit can stop ${sources}.`);
  return warning(sinks && `This key decides when records are deleted, also those that ${sinks} has yet to write.`);
}
