// One topic: its records, partitions and configuration.
import { ask, bytes, choice, count, counted, field, fill, h, save, say, short, state, table, time, toast } from "./dom.js";
import { get, patch, path, post, query, remove } from "./api.js";
import { MAX_CHARS, back, headers, line, opening, whole } from "./records.js";

const TABS = { "": "Records", partitions: "Partitions", config: "Configuration" };
const FORMATS = ["auto", "string", "json", "avro", "jsonschema", "protobuf", "bytearray", "long", "integer", "short", "double", "float", "boolean"];
/** Formats that give keys and values as they are stored. */
const STORED = { key_format: "bytearray", value_format: "bytearray" };
/** Longest value in a text area: megabytes block the browser for minutes. */
const EDITABLE = 200000;

const isCut = record => [record.key, record.value, ...record.headers.map(header => header.value)].some(part => part?.cut);

export async function show({ main, life, parts: [name, tab = ""], parameters }) {
  const at = `/v1${path`/topics/${name}`}`, own = `#/topic/${encodeURIComponent(name)}`;
  const topic = await get(at, life.signal);
  const place = h("div");
  const destroy = async () => {
    const done = await ask(`Delete topic ${name}?`, h("p", {}, "All its records are lost, for everybody."), "Delete", () => remove(at), { danger: true });
    if (done) { toast(`Deleted: ${name}`); location.hash = "#/topics"; }
  };
  const records = topic.partitions.reduce((sum, partition) => sum + (partition.end ?? 0) - (partition.start ?? 0), 0);
  const size = topic.partitions.reduce((sum, partition) => sum + (partition.bytes || 0), 0);
  fill(main, h("div.head", {}, h("div.grow", {}, h("div.crumb", {}, h("a", { href: "#/topics" }, "Topics")), h("h1", {}, name),
    h("p.lead", {}, `${counted(records, "record", short)}, ${bytes(size)}, ${counted(topic.partitions.length, "partition")}`)),
  h("button", { type: "button", onclick: () => produce(at, name) }, "Write a record…"), h("button.danger", { type: "button", onclick: destroy }, "Delete")),
  h("nav.tabs", { "aria-label": "Parts of the topic" }, Object.entries(TABS).map(([key, text]) =>
    h("a", { href: own + (key && `/${key}`), "aria-current": key === tab ? "page" : null }, text))), place);
  if (tab === "partitions") partitions(place, topic);
  else if (tab === "config") configs(place, at, topic);
  else await browse(place, { at, own, topic, life, parameters });
  return name;
}

/** Asks for a record and writes it. */
async function produce(at, name, from = {}) {
  const key = h("input", { type: "text" }), value = h("textarea", { rows: "8", spellcheck: "false" }), partition = h("input", { type: "number", min: "0", placeholder: "by the key" });
  const more = h("textarea", { rows: "2", spellcheck: "false", placeholder: "name: value, one a line" }), none = h("input", { type: "checkbox" });
  const binary = part => part?.format === "bytes";
  key.value = from.key ? from.key.text : "";
  if (from.value?.text.length > EDITABLE) Object.assign(value, { disabled: true, placeholder: "The value is too long to be changed here. It is written as it is." });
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
  return ask(`Write to ${name}`, [field(binary(from.key) ? "Key (base64)" : "Key (empty: none)", key), field(binary(from.value) ? "Value (base64)" : "Value", value),
    h("label", {}, none, " No value (a tombstone)"), h("div.row", {}, field("Partition", partition)), field("Headers", more)], "Write", async () => {
    const pairs = more.value.split("\n").filter(text => text.includes(":"))
      .map(text => oldHeaders.get(text) ?? [text.slice(0, text.indexOf(":")).trim(), text.slice(text.indexOf(":") + 1).trim()]);
    if (new Map(pairs).size < pairs.length) throw new Error("Two headers have the same name. Remove one, or write the record with levada produce.");
    const record = { key: part(key, from.key, null), value: none.checked ? null : part(value, from.value, ""), headers: Object.fromEntries(pairs),
      partition: partition.value === "" ? null : Number(partition.value) };
    const { records: [written] } = await post(`${at}/records`, { records: [record] });
    toast(`Written to partition ${written.partition}, offset ${count(written.offset)}`);
  });
}

async function browse(place, { at, own, topic, life, parameters }) {
  const given = name => parameters.get(name) || "";
  const search = h("input", { type: "search", placeholder: "Search in keys, values, headers", value: given("search"), size: "26" });
  const from = choice([["latest", "newest first"], ["earliest", "oldest first"], ["timestamp", "from a time"], ["offset", "from an offset"]], given("from") || "latest");
  const moment = h("input", { type: "datetime-local", step: "1", value: given("time") }), offset = h("input", { type: "number", min: "0", value: given("offset") });
  const partition = choice([["", "all"], ...topic.partitions.map(({ partition }) => [String(partition), String(partition)])], given("partition"));
  const key = h("input", { type: "text", value: given("key"), size: "12" });
  const formats = ["key_format", "value_format"].map(name => choice(FORMATS.map(format => [format, format]), given(name) || "auto"));
  const live = h("input", { type: "checkbox" }), body = h("tbody"), note = h("p.soft.small", { role: "status" }), more = h("button", { type: "button" }, "More"), stop = h("button", { type: "button", hidden: true }, "Stop");
  const offline = new Set(), warning = h("p.finding.warning.pad", { role: "alert" });
  const moments = field("Time", moment), offsets = field("Offset", offset);
  const go = h("button.main", { type: "submit" }, "Look");
  const exportAs = kind => h("button.quiet", { type: "button", onclick: () => file(kind).catch(fail) }, kind.toUpperCase());
  const bar = h("form.row.ends", { role: "search", "aria-label": "Which records" }, field("Search", search), field("Begin", from), moments, offsets, field("Partition", partition), field("Key", key),
    field("Keys as", formats[0]), field("Values as", formats[1]), go);
  fill(place, h("section.card", {}, h("div.pad", {}, bar), h("header.small", {}, note, h("span.grow"), h("label", {}, live, " Live"), h("span.soft.small", {}, "Save as"), exportAs("json"), exportAs("csv")),
    warning, table("Records", [["Time"], ["Partition", "num"], ["Offset", "num"], ["Key"], ["Value"]], body), h("div.pad.row", {}, more, stop)));
  let shown = [], cursor = null, newer = null, looked = 0, turn = 0;

  const filters = () => ({ partition: partition.value, key: key.value, search: search.value.trim(), key_format: formats[0].value, value_format: formats[1].value });

  function remember() {
    const all = { ...filters(), from: from.value === "latest" ? "" : from.value, time: from.value === "timestamp" ? moment.value : "", offset: from.value === "offset" ? offset.value : "" };
    for (const name of ["key_format", "value_format"]) if (all[name] === "auto") all[name] = "";
    history.replaceState(null, "", query(own, all));
  }

  function row(record) {
    const button = h("button.row-open", { type: "button" }, time(record.timestamp));
    const cells = { button, list: [h("td.time", {}, button), h("td.num", {}, String(record.partition)), h("td.num", {}, count(record.offset)),
      h("td.cut.key", {}, line(record.key)), h("td.cut", {}, record.value?.error && h("span.tag", {}, "not readable as asked"), line(record.value))] };
    return opening(cells, `Record ${record.partition}/${record.offset}`, () => detail(record));
  }

  function detail(record) {
    const box = h("div.detail");
    const draw = now => fill(box, whole("Key", now.key), whole("Value", now.value), headers(now.headers), h("div.row", {},
      (now.value?.cut || now.key?.cut) && h("button", { type: "button", onclick: async () => draw(await all(record)) }, "Show all of it"),
      h("button", { type: "button", onclick: () => uncut(record, STORED).then(stored => produce(at, topic.name, stored), fail) }, "Write again…"),
      h("button", { type: "button", onclick: async () => { await navigator.clipboard.writeText((now.value?.cut ? await all(record) : now).value?.text ?? ""); toast("Copied"); } }, "Copy the value")));
    draw(record);
    return box;
  }

  /** A record with as much of its key and value as the page can hold. */
  async function all({ partition, offset }, { key_format, value_format } = filters()) {
    const { records: [record] } = await get(query(`${at}/records`, { partition, offset, key_format, value_format, limit: 1, max_chars: 16000000 }));
    if (record?.offset !== offset) throw new Error(`Record ${partition}/${offset} is no longer in the topic.`);
    return record;
  }

  /** A whole record, or an error: the beginning of a value must not pass for its copy. */
  async function uncut(record, readAs) {
    const found = await all(record, readAs);
    if (isCut(found)) throw new Error(`Record ${record.partition}/${record.offset} is too large for the page; levada consume reads it.`);
    return found;
  }

  /** Names the partitions that any of the pages on the screen has left out. */
  function warnOfOffline(page) {
    for (const number of page.offline_partitions) offline.add(number);
    const numbers = [...offline].sort((a, b) => a - b).join(", ");
    say(warning, !offline.size ? "" : offline.size === 1 ? `Partition ${numbers} had no leader: its records are left out.`
      : `Partitions ${numbers} had no leader: their records are left out.`);
  }

  async function load(goOn) {
    const own = ++turn;
    if (!goOn) { shown = []; looked = 0; cursor = null; offline.clear(); fill(body); }
    const back = from.value === "latest", wanted = shown.length + 50;
    stop.hidden = false;
    more.hidden = true;
    const begin = { latest: {}, earliest: { from: "earliest" }, timestamp: { timestamp: new Date(moment.value || Date.now()).getTime() }, offset: { offset: offset.value || 0 } }[from.value];
    let page;
    do {
      page = await get(query(`${at}/records`, { ...filters(), max_chars: MAX_CHARS, ...cursor ? { cursor } : begin }), life.signal);
      if (own !== turn) return;
      warnOfOffline(page);
      if (!newer || !goOn && !shown.length) newer = page.newer;
      if (!back) newer = page.newer;
      cursor = back ? page.older : page.newer;
      looked += page.looked_at.records;
      shown.push(...page.records);
      body.append(...page.records.map(row));
      const left = page.looked_at.left, until = page.looked_at.timestamp;
      const found = search.value || key.value ? `${count(shown.length)} found in ${counted(looked, "record")}` : counted(shown.length, "record");
      fill(note, found, until !== null && (search.value || key.value) ? `, looked ${back ? "back" : "on"} to ${time(until)}` : "", left > 0 ? `; ${short(left)} not looked at` : offline.size ? "" : "; that is all");
      // A search goes on until it has a page, for as long as somebody looks.
    } while (cursor && page.looked_at.left > 0 && shown.length < wanted && !document.hidden && !stop.pressed);
    stop.pressed = false;
    stop.hidden = true;
    more.hidden = !cursor || page.looked_at.left <= 0;
    if (!shown.length) fill(body, h("tr", {}, h("td.empty", { colspan: "5" }, "No such records.")));
  }

  async function file(kind) {
    const records = [];
    for (const record of shown) records.push(isCut(record) ? await uncut(record) : record);
    const name = `${topic.name}.${kind}`;
    if (kind === "json") return save(name, "application/json", JSON.stringify(records, null, 2));
    // A spreadsheet runs a cell that begins like a formula, even in quotes. A plain number is harmless.
    const inert = text => /^\s*[=+\-@]|^[\t\r]/.test(text) && !/^[+-]?\d+(\.\d+)?$/.test(text) ? `'${text}` : text;
    const quoted = value => `"${inert(String(value ?? "")).replaceAll("\"", "\"\"")}"`;
    const rows = records.map(record => [record.partition, record.offset, new Date(record.timestamp).toISOString(), record.key?.text, record.value?.text].map(quoted).join(","));
    return save(name, "text/csv", ["partition,offset,timestamp,key,value", ...rows].join("\r\n"));
  }

  /** New records on top, as they come; the server answers when there is one. */
  async function follow() {
    while (live.checked && !life.isOver) {
      if (document.hidden) { await new Promise(resolve => setTimeout(resolve, 1000)); continue; }
      const page = await get(query(`${at}/records`, { ...filters(), max_chars: MAX_CHARS, cursor: newer, limit: 200, wait_ms: 15000 }), life.signal);
      newer = page.newer;
      warnOfOffline(page);
      if (page.records.length) {
        if (!shown.length) fill(body);
        const fresh = page.records.reverse();
        shown = [...fresh, ...shown].slice(0, 1000);
        body.prepend(...fresh.map(row));
        while (body.childElementCount > 1000) body.lastElementChild.remove();
        fill(note, `Live: ${counted(shown.length, "record")}`);
      }
      await new Promise(resolve => setTimeout(resolve, 1000));
    }
  }

  const begins = () => { moments.hidden = from.value !== "timestamp"; offsets.hidden = from.value !== "offset"; };
  const fail = error => { if (!life.isOver) fill(note, h("span.finding.error", {}, error.message)); };
  from.addEventListener("change", begins);
  bar.addEventListener("submit", event => { event.preventDefault(); remember(); load(false).catch(fail); });
  more.addEventListener("click", () => load(true).catch(fail));
  stop.addEventListener("click", () => { stop.pressed = true; });
  live.addEventListener("change", () => { if (live.checked) follow().catch(fail); });
  begins();
  await load(false).catch(fail);
}

function partitions(place, topic) {
  const body = h("tbody", {}, topic.partitions.map(partition => {
    const behind = partition.replicas.filter(node => !partition.in_sync.includes(node));
    const told = partition.leader === null ? state("No leader", "bad") : behind.length ? state(`Node ${behind.join(", ")} behind`, "warn") : state("In sync", "good");
    return h("tr", {}, h("td", {}, String(partition.partition)), h("td", {}, partition.leader ?? "–"), h("td", {}, partition.replicas.join(", ")), h("td", {}, told),
      h("td.num", {}, count(partition.start)), h("td.num", {}, count(partition.end)), h("td.num", {}, bytes(partition.bytes)));
  }));
  fill(place, h("section.card", {},
    table("Partitions", [["Partition"], ["Leader"], ["Replicas"], ["State"], ["Start", "num"], ["End", "num"], ["Size", "num"]], body)));
}

function configs(place, at, topic) {
  const body = h("tbody");
  const draw = now => fill(body, now.configs.map(config => h("tr", {}, h("td.name.mono", {}, config.name), h("td.mono", {}, config.value ?? "–"),
    h("td", {}, config.source === "topic" ? h("span.tag", {}, "set here") : h("span.soft", {}, config.source)), h("td.soft.small", {}, config.documentation),
    h("td", {}, !config.read_only && h("button", { type: "button", "aria-label": `Change ${config.name}`, onclick: () => change(config) }, "Change…")))));
  async function change(config) {
    const value = h("input", { type: "text" });
    value.value = config.value ?? "";
    await ask(config.name, [h("p.soft", {}, config.documentation), field("Value (empty: as the broker has it)", value)], "Save",
      async () => draw(await patch(at, { configs: { [config.name]: value.value === "" ? null : value.value } })));
  }
  fill(place, h("section.card", {}, table("Configuration", [["Key"], ["Value"], ["From"], ["What it does"], ["Change"]], body)));
  draw(topic);
}
