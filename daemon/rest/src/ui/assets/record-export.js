// Records as a file, with their keys and values as the screen shows them.
import { pretty, save } from "./dom.js";
import { parseExact, stringify } from "./json.js";
import { back, payload } from "./records.js";

/** JSON stays JSON, with the digits of its numbers. */
function member(part) {
  if (!part || part.format === "bytes") return back(part);

  const text = payload(part);
  const isText = part.format === "string" && part.decoded === undefined;
  return (isText ? undefined : parseExact(text)) ?? text;
}

function json(records) {
  const entry = ({ partition, offset, timestamp, key, value, headers }) => ({
    partition, offset, timestamp, key: member(key), value: member(value),
    headers: headers.map(header => ({ name: header.name, value: back(header.value) })),
  });
  return pretty(stringify(records.map(entry)));
}

function csv(records) {
  // A spreadsheet runs a cell that begins like a formula, even in quotes. A plain number is harmless.
  const inert = text => /^\s*[=+\-@]|^[\t\r]/.test(text) && !/^[+-]?\d+(\.\d+)?$/.test(text) ? `'${text}` : text;
  const quoted = value => `"${inert(String(value ?? "")).replaceAll("\"", "\"\"")}"`;

  const line = ({ partition, offset, timestamp, key, value }) =>
    [partition, offset, new Date(timestamp).toISOString(), key && payload(key), value && payload(value)].map(quoted).join(",");
  return ["partition,offset,timestamp,key,value", ...records.map(line)].join("\r\n");
}

/** `kind` is `json` or `csv`. */
export function exportRecords(topic, kind, records) {
  if (kind === "json") save(`${topic}.json`, "application/json", json(records));
  else save(`${topic}.csv`, "text/csv", csv(records));
}
