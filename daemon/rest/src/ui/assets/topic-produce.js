// The dialog that writes one record to a topic.
import { post } from "./api.js";
import { ask, count, field, h, toast } from "./dom.js";
import { back } from "./records.js";
import { produceWarning } from "./topic-use.js";

/** Longest value in a text area: megabytes block the browser for minutes. */
const EDITABLE = 200000;

/** Asks for a record and writes it. */
export async function produce(at, name, from = {}) {
  const warning = await produceWarning(name);
  const key = h("input", { type: "text" }), value = h("textarea", { rows: "8", spellcheck: "false" }), partition = h("input", { type: "number", min: "0", placeholder: "by key" });
  const more = h("textarea", { rows: "2", spellcheck: "false", placeholder: "name: value, one per line" }), none = h("input", { type: "checkbox" });
  const binary = part => part?.format === "bytes";
  key.value = from.key ? from.key.text : "";
  if (from.value?.text.length > EDITABLE) Object.assign(value, { disabled: true, placeholder: "The value is too long to edit here. It is produced unchanged." });
  else value.value = from.value ? from.value.text : "";
  const headerLine = header => `${header.name}: ${header.value?.text ?? ""}`.replace(/[\r\n]/g, " ");
  const oldHeaders = new Map((from.headers || []).map(header => [headerLine(header), [header.name, back(header.value)]]));
  more.value = (from.headers || []).map(headerLine).join("\n");
  none.checked = Boolean(from.offset !== undefined && !from.value);
  // Fields change line ends, so an edit is measured against what the field showed.
  const unedited = new Map([key, value].map(control => [control, control.value]));
  const part = (control, old, empty) => {
    if (old && control.value === unedited.get(control)) return back(old);
    return control.value === "" ? empty : back({ format: old?.format, text: control.value });
  };
  return ask(`Produce to ${name}`, [warning, field(binary(from.key) ? "Key (base64)" : "Key (empty: none)", key), field(binary(from.value) ? "Value (base64)" : "Value", value),
    h("label", {}, none, " No value (a tombstone)"), h("div.row", {}, field("Partition", partition)), field("Headers", more)], "Produce", async () => {
    const pairs = more.value.split("\n").filter(text => text.includes(":"))
      .map(text => oldHeaders.get(text) ?? [text.slice(0, text.indexOf(":")).trim(), text.slice(text.indexOf(":") + 1).trim()]);
    if (new Map(pairs).size < pairs.length) throw new Error("Two headers have the same name. Remove one, or produce the record with levada produce.");
    const record = { key: part(key, from.key, null), value: none.checked ? null : part(value, from.value, ""), headers: Object.fromEntries(pairs),
      partition: partition.value === "" ? null : Number(partition.value) };
    const { records: [written] } = await post(`${at}/records`, { records: [record] });
    toast(`Produced to partition ${written.partition}, offset ${count(written.offset)}`);
  }, { danger: Boolean(warning) });
}
