// The dialog that corrects one dead letter record and resends it.
import { post } from "./api.js";
import { ask, field, h, pretty, toast } from "./dom.js";
import { payload } from "./records.js";
import { correctionWarning } from "./topic-use.js";

export const OVERWRITE = " Resend even if a later record has the same key, and overwrite it";

/** The `text` to edit and the `member` of the request that takes it, or else why there is none. */
function editable(value) {
  if (!value) return { note: "It has no value." };
  if (value.decoded !== undefined) {
    return { text: pretty(payload(value)), member: "decoded_value", note: "The value is written with its own format and schema." };
  }

  const unchanged = reason => ({ note: `Its value ${reason}, so it is resent unchanged. To replace it, use levada dlq resend.` });
  if (value.cut) return unchanged("is too long to edit here");
  if (!["json", "string"].includes(value.format)) return unchanged("is binary, and no schema of the registry gives it fields");
  return { text: value.text, member: "value", note: "" };
}

/** `to` is the route that resends the records of `sink`. Resolves to whether the record was sent. */
export async function editLetter(to, sink, { partition, offset, origin, value }) {
  const { text, member, note } = editable(value);
  const warning = member && origin && await correctionWarning(origin.topic, sink);

  const area = h("textarea", { rows: "14", spellcheck: "false" });
  area.value = text ?? "";
  // A text area changes line ends, so an edit is measured against what the area showed.
  const unedited = area.value;

  const topic = h("input", { type: "text", value: origin?.topic || "" });
  const overwrite = h("input", { type: "checkbox" });
  const where = origin ? `It goes to topic ${origin.topic}; every consumer of that topic receives it again.` : "Its original topic is unknown: enter a topic.";

  async function send() {
    const result = await post(to, {
      letters: [{ partition, offset, ...area.value !== unedited && { [member]: area.value } }],
      include_superseded: overwrite.checked,
      topic: topic.value === origin?.topic ? undefined : topic.value,
    });
    if (result.state === "failed") throw new Error(result.error);
    if (result.superseded) throw new Error("Not resent: a later record has the same key, or may have expired. A record from before a mask or an exclusion is never resent.");

    toast(result.sent ? `Resent to ${Object.keys(result.topics)[0]}` : result.already_sent ? "Already resent; skipped" : "Resending");
  }

  const content = [warning, h("p.soft", {}, where, " ", note), field("Topic", topic), member && field("Value", area), h("label", {}, overwrite, OVERWRITE)];
  return ask("Resend one record", content, "Resend", send, { danger: Boolean(warning) });
}
