// Finds and lists the records of a topic.
import { get, query } from "./api.js";
import { changeEvent } from "./diff.js";
import { choice, count, counted, field, fill, h, say, short, table, time, toast } from "./dom.js";
import { exportRecords } from "./record-export.js";
import { MAX_CHARS, headers, line, opening, payload, whole } from "./records.js";
import { produce } from "./topic-produce.js";

const FORMATS = ["auto", "string", "json", "avro", "jsonschema", "protobuf", "bytearray", "long", "integer", "short", "double", "float", "boolean"];
/** Formats that give keys and values as they are stored. */
const STORED = { key_format: "bytearray", value_format: "bytearray" };
/** The records that stay in the list while it is live. */
const MAX_LIVE = 1000;

const isCut = record => [record.key, record.value, ...record.headers.map(header => header.value)].some(part => part?.cut);

export async function browse(place, { at, own, topic, life, parameters }) {
  const given = name => parameters.get(name) || "";
  const search = h("input", { type: "search", placeholder: "Text in keys, values or headers", value: given("search") });
  const filter = h("input.mono", { type: "text", placeholder: "key != null", value: given("filter"), spellcheck: "false", autocomplete: "off" });
  const isolation = choice([["read_committed", "committed only"], ["read_uncommitted", "also aborted and open"]], given("isolation") || "read_committed");
  const from = choice([["latest", "newest first"], ["earliest", "oldest first"], ["timestamp", "from a time"], ["offset", "from an offset"]], given("from") || "latest");
  const moment = h("input", { type: "datetime-local", step: "1", value: given("time") }), offset = h("input", { type: "number", min: "0", value: given("offset") });
  const partition = choice([["", "all"], ...topic.partitions.map(({ partition }) => [String(partition), String(partition)])], given("partition"));
  const key = h("input", { type: "text", value: given("key"), size: "12" });
  const formats = ["key_format", "value_format"].map(name => choice(FORMATS.map(format => [format, format]), given(name) || "auto"));
  const live = h("input", { type: "checkbox" }), body = h("tbody"), note = h("p.soft.small", { role: "status" }), more = h("button", { type: "button" }, "Load more"), stop = h("button", { type: "button", hidden: true }, "Stop");
  const offline = new Set(), warning = h("p.finding.warning.pad", { role: "alert" }), filterWarning = h("p.finding.warning.pad", { role: "alert" });
  const moments = field("Time", moment), offsets = field("Offset", offset);
  const go = h("button.main", { type: "submit" }, "Apply");
  const exportAs = kind => h("button.quiet", { type: "button", onclick: () => file(kind).catch(fail) }, kind.toUpperCase());
  const bar = h("form.detail", { role: "search", "aria-label": "Records to show" }, h("div.row.queries", {}, field("Search", search), field("Filter (CEL expression)", filter)),
    h("div.row.ends", {}, field("Start", from), moments, offsets, field("Partition", partition), field("Key", key),
      field("Key format", formats[0]), field("Value format", formats[1]), field("Transactions", isolation), go));
  fill(place, h("section.card", {}, h("div.pad", {}, bar), h("header.small", {}, note, h("span.grow"), h("label", {}, live, " Live"), h("span.row", {}, h("span.soft.small", {}, "Export"), exportAs("json"), exportAs("csv"))),
    warning, filterWarning, table("Records", [["Time"], ["Partition", "num"], ["Offset", "num"], ["Key"], ["Value"]], body), h("div.pad.row", {}, more, stop)));
  let shown = [], cursor = null, newer = null, looked = 0, turn = 0, failures = 0, failure = null;
  /** The parameters of the listed records. The form may have others by now. */
  let applied = null;

  const filters = () => ({ partition: partition.value, key: key.value, search: search.value.trim(), filter: filter.value.trim(), isolation: isolation.value,
    key_format: formats[0].value, value_format: formats[1].value });
  const decodes = format => !["string", "bytearray"].includes(format);
  const reading = () => ({ ...filters(), max_chars: MAX_CHARS, decode: decodes(formats[1].value) });

  function remember() {
    const all = { ...filters(), from: from.value === "latest" ? "" : from.value, time: from.value === "timestamp" ? moment.value : "", offset: from.value === "offset" ? offset.value : "" };
    for (const name of ["key_format", "value_format"]) if (all[name] === "auto") all[name] = "";
    if (all.isolation === "read_committed") all.isolation = "";
    history.replaceState(null, "", query(own, all));
  }

  function row(record) {
    const button = h("button.row-open", { type: "button" }, time(record.timestamp));
    const cells = { button, list: [h("td.time", {}, button), h("td.num", {}, String(record.partition)), h("td.num", {}, count(record.offset)),
      h("td.cut.key", {}, line(record.key)), h("td.cut", {}, record.value?.error && h("span.tag", {}, "decoding failed"), line(record.value))] };
    return opening(cells, `Record ${record.partition}/${record.offset}`, () => detail(record));
  }

  const copied = value => value ? payload(value) : "";

  function detail(record) {
    const box = h("div.detail");
    const draw = now => fill(box, whole("Value", now.value), whole("Key", now.key), headers(now.headers), h("div.row", {},
      (now.value?.cut || now.key?.cut) && h("button", { type: "button", onclick: async () => draw(await all(record)) }, "Show all"),
      h("button.admin", { type: "button", onclick: () => produceAgain(record).catch(fail) }, "Produce again…"),
      h("button", { type: "button", onclick: async () => { await navigator.clipboard.writeText(copied((now.value?.cut ? await all(record) : now).value)); toast("Copied"); } }, "Copy value")));
    draw(record);
    return box;
  }

  /** Reads the record again first, because a rule may be newer than the page. */
  async function produceAgain(record) {
    const stored = await uncut(record, STORED);
    if (stored.precedes_rule) throw new Error(`Record ${record.partition}/${record.offset} precedes a mask or an exclusion, and may have hidden values. To send its row again, resynchronize the table.`);
    await produce(at, topic.name, stored);
  }

  /** A record with as much of its key and value as the page can hold. */
  async function all({ partition, offset }, { key_format, value_format } = applied) {
    const { records: [record] } = await get(query(`${at}/records`, { partition, offset, key_format, value_format, limit: 1, max_chars: 16000000, decode: decodes(value_format) }));
    if (record?.offset !== offset) throw new Error(`Record ${partition}/${offset} is no longer in the topic.`);
    return record;
  }

  /** A whole record, or an error: the beginning of a value must not pass for its copy. */
  async function uncut(record, readAs) {
    const found = await all(record, readAs);
    if (isCut(found)) throw new Error(`Record ${record.partition}/${record.offset} is too large for the web UI; use levada consume.`);
    return found;
  }

  /** Names the partitions that any of the pages on the screen has left out. */
  function warnOfOffline(page) {
    for (const number of page.offline_partitions) offline.add(number);
    const numbers = [...offline].sort((a, b) => a - b).join(", ");
    say(warning, !offline.size ? "" : offline.size === 1 ? `Partition ${numbers} had no leader: its records are omitted.`
      : `Partitions ${numbers} had no leader: their records are omitted.`);
  }

  function warnOfFilterErrors({ looked_at }) {
    failures += looked_at.filter_errors;
    failure ??= looked_at.filter_error;
    if (failures) say(filterWarning, `The filter failed on ${counted(failures, "record")}, which ${failures === 1 ? "is" : "are"} omitted: ${failure}`);
  }

  async function load(goOn) {
    const own = ++turn;
    if (!goOn) { shown = []; looked = failures = 0; cursor = failure = newer = null; applied = reading(); offline.clear(); fill(body); say(filterWarning, ""); }
    const back = from.value === "latest", wanted = shown.length + 50;
    stop.hidden = false;
    more.hidden = true;
    const begin = { latest: {}, earliest: { from: "earliest" }, timestamp: { timestamp: new Date(moment.value || Date.now()).getTime() }, offset: { offset: offset.value || 0 } }[from.value];
    let page;
    do {
      page = await get(query(`${at}/records`, { ...applied, ...cursor ? { cursor } : begin }), life.signal);
      if (own !== turn) return;
      warnOfOffline(page);
      warnOfFilterErrors(page);
      if (!newer || !back) newer = page.newer;
      cursor = back ? page.older : page.newer;
      looked += page.looked_at.records;
      shown.push(...page.records);
      body.append(...page.records.map(row));
      const left = page.looked_at.left, until = page.looked_at.timestamp;
      const searches = applied.search || applied.key || applied.filter;
      const found = searches ? `${count(shown.length)} found in ${counted(looked, "record")}` : counted(shown.length, "record");
      // The server counts offsets, and transactions and compaction leave some of them without a record.
      const rest = `; up to ${short(left)} more${searches ? " to scan" : ""}`;
      fill(note, found, until !== null && searches ? `, scanned ${back ? "back" : "up"} to ${time(until)}` : "", left > 0 ? rest : offline.size ? "" : "; no more");
      // A search goes on until it has a page, for as long as somebody looks.
    } while (cursor && page.looked_at.left > 0 && shown.length < wanted && !document.hidden && !stop.pressed);
    stop.pressed = false;
    stop.hidden = true;
    more.hidden = !cursor || page.looked_at.left <= 0;
    if (shown.some(({ value }) => value && changeEvent(payload(value)))) filter.placeholder = 'value.op == "d"';
    if (!shown.length) fill(body, h("tr", {}, h("td.empty", { colspan: "5" }, "No records found.")));
  }

  async function file(kind) {
    const records = [];
    for (const record of shown) records.push(isCut(record) ? await uncut(record) : record);
    exportRecords(topic.name, kind, records);
  }

  /** Puts the records that have arrived on top. */
  async function follow(signal) {
    if (!live.checked || !newer || !stop.hidden) return;

    const own = turn;
    const page = await get(query(`${at}/records`, { ...applied, cursor: newer, limit: 200 }), signal);
    if (own !== turn) return;

    newer = page.newer;
    warnOfOffline(page);
    warnOfFilterErrors(page);
    if (!page.records.length) return;

    if (!shown.length) fill(body);
    const fresh = page.records.reverse();
    shown = [...fresh, ...shown].slice(0, MAX_LIVE);
    body.prepend(...fresh.map(row));
    while (body.childElementCount > MAX_LIVE) body.lastElementChild.remove();
    fill(note, `Live: ${counted(shown.length, "record")}`);
  }

  const begins = () => { moments.hidden = from.value !== "timestamp"; offsets.hidden = from.value !== "offset"; };
  const fail = error => {
    stop.hidden = true;
    if (!life.isOver) fill(note, h("span.finding.error", {}, error.message));
  };
  from.addEventListener("change", begins);
  bar.addEventListener("submit", event => { event.preventDefault(); remember(); load(false).catch(fail); });
  more.addEventListener("click", () => load(true).catch(fail));
  stop.addEventListener("click", () => { stop.pressed = true; });
  bar.addEventListener("input", () => note.querySelector(".error")?.remove());
  live.addEventListener("change", life.watch(follow, 1000));
  begins();
  await load(false).catch(fail);
}
