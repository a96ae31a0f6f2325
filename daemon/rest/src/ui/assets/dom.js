// Elements, and how values look. Texts of users reach the page as text nodes only.

/** Makes an element: h("a.button", {href}, "text", child, ...). Keys that begin with "on" are listeners. */
export function h(kind, attributes, ...children) {
  const [tag, ...classes] = kind.split(".");
  const element = document.createElement(tag || "div");
  if (classes.length) element.className = classes.join(" ");
  for (const [name, value] of Object.entries(attributes || {})) {
    if (value === null || value === undefined || value === false) continue;
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (name in element && typeof value !== "string") element[name] = value;
    else element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...flat(children));
  return element;
}

const flat = children => children.flat(Infinity).filter(child => child !== null && child !== undefined && child !== false);

/** Puts `children` into `element` instead of what is there. */
export function fill(element, ...children) {
  element.replaceChildren(...flat(children));
  return element;
}

/** Sets a text only where it is another: the page is not laid out anew for nothing. */
export function say(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/** Text in which `backticks` mark code. */
export function withCode(text) {
  const parts = (text ?? "").split(/`([^`]+)`/).map((part, index) => index % 2 ? h("code", {}, part) : part);
  // The style sheet capitalizes sentences. An empty box in front keeps it away from a key, a path or code.
  return /^(?:`|\S*[._/:=]\S|\S+:)/.test(text ?? "") ? [h("span.verbatim"), ...parts] : parts;
}

/** An element for a message about the input of its form. It is emptied when that input changes. */
export const inputMessage = (kind, attributes) => h(`${kind}.of-input`, attributes);

document.addEventListener("input", ({ target }) => {
  for (const message of target.closest("form")?.querySelectorAll(".of-input") ?? []) fill(message);
}, { capture: true });

/** A name that wraps after its dots and underscores, and not inside a word. */
export const breakable = name => name.split(/(?<=[._])/).map((part, index) => [index > 0 && h("wbr"), part]);

/** The top of a view, below a link to its parent. */
export const heading = (crumb, title, lead, aside) =>
  h("div.head", {}, h("div.grow", {}, h("div.crumb", {}, crumb), h("h1", {}, title), lead && h("p.lead", {}, lead)), aside);

const whole = new Intl.NumberFormat("en");
const tenths = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });

export const count = value => value === null || value === undefined ? "–" : whole.format(value);
export const rate = value => value === null || value === undefined ? "–" : value >= 100 ? whole.format(Math.round(value)) : tenths.format(value);

/** A number with its noun: "1 record", "2 records". */
export const counted = (value, noun, form = count) => `${form(value)} ${noun}${form(value) === "1" ? "" : "s"}`;

/** 1234567 as "1.2 M". */
export function short(value) {
  if (value === null || value === undefined) return "–";
  for (const [size, unit] of [[1e9, " G"], [1e6, " M"], [1e3, " k"]]) {
    // Up to 10,000 the number itself is as short.
    if (value >= Math.max(size * 0.9995, 1e4)) return tenths.format(value / size) + unit;
  }
  return whole.format(value);
}

/** The counted records, or else their upper bound: `offsets` also include transaction markers. */
export const atMost = (exact, offsets) => exact === undefined && offsets > 0 ? `≤ ${short(offsets)}` : short(exact ?? offsets);

/** As `atMost`, with the noun. */
export const recordCount = (exact, offsets) =>
  (exact === undefined && offsets > 0 ? "up to " : "") + counted(exact ?? offsets, "record", short);

/** The arguments of `recordCount` for several items, from the names of their two members. */
export function totalOf(items, exact, offsets) {
  const sum = items.reduce((total, item) => total + (item[exact] ?? item[offsets] ?? 0), 0);
  return [items.every(item => exact in item) ? sum : undefined, sum];
}

export function bytes(value) {
  if (value === null || value === undefined) return "–";
  const units = ["B", "kB", "MB", "GB", "TB"];
  let unit = 0;
  while (value >= 1000 && unit < units.length - 1) { value /= 1000; unit++; }
  return `${tenths.format(value)} ${units[unit]}`;
}

/** The total size of topics or partitions, by tier if any of them is tiered. A record may be in both tiers. */
export function sizes(items) {
  const total = key => bytes(items.some(item => Number.isFinite(item[key])) || !items.length ? items.reduce((sum, item) => sum + (item[key] ?? 0), 0) : null);
  return items.some(item => Number.isFinite(item.remote_bytes)) ? `${total("bytes")} local, ${total("remote_bytes")} remote` : total("bytes");
}

/** How long ago, for people. */
export const ago = (timestamp, now = Date.now()) => timestamp ? duration(now - timestamp) : "";

/** Milliseconds in their largest unit. */
export function duration(millis) {
  if (millis === null || millis === undefined) return "–";
  const seconds = Math.max(0, Math.round(millis / 1000));
  for (const [size, unit] of [[86400, "d"], [3600, "h"], [60, "min"]]) {
    if (seconds >= size) return `${Math.floor(seconds / size)} ${unit}`;
  }
  return `${seconds} s`;
}

const pad = (value, digits = 2) => String(value).padStart(digits, "0");

/** Local time to the millisecond, the day too unless it is today. */
export function time(timestamp) {
  if (timestamp === null || timestamp === undefined || timestamp < 0) return "–";
  const at = new Date(timestamp);
  const clock = `${pad(at.getHours())}:${pad(at.getMinutes())}:${pad(at.getSeconds())}`;
  const day = `${at.getFullYear()}-${pad(at.getMonth() + 1)}-${pad(at.getDate())}`;
  return at.toDateString() === new Date().toDateString() ? `${clock}.${pad(at.getMilliseconds(), 3)}` : `${day} ${clock}`;
}

/** As `time`, to the second. */
export const clock = timestamp => time(timestamp).replace(/\.\d+$/, "");

export const state = (name, kind, title) => h(`span.state${kind ? `.${kind}` : ""}`, { title }, name);

/** A table with a heading row; columns are [text, class]. */
export function table(label, columns, body = h("tbody")) {
  const heads = columns.map(([text, kind]) => h(kind ? `th.${kind}` : "th", { scope: "col" }, text));
  const element = h("table", {}, h("thead", {}, h("tr", {}, heads)), body);
  // On a phone, the style sheet puts these headings in front of the cells.
  columns.forEach(([text], at) => element.style.setProperty(`--heading-${at + 1}`, JSON.stringify(`${text} `)));
  return h("div.scroll", { tabindex: "0", role: "region", "aria-label": label }, element);
}

/** Keeps the rows of `body` in step with `items`, each under its key, so that focus and selection stay. */
export function rows(body, items, key, make) {
  const known = body.rowsByKey ||= new Map();
  const wanted = new Set();
  let place = body.firstElementChild;
  for (const item of items) {
    const id = key(item);
    wanted.add(id);
    let row = known.get(id);
    if (!row) known.set(id, row = make(item));
    row.update(item);
    if (row.element === place) place = place.nextElementSibling;
    else body.insertBefore(row.element, place);
  }
  for (const [id, row] of known) {
    if (!wanted.has(id)) { row.element.remove(); known.delete(id); }
  }
}

/** Says something at the page's corner for a while. */
export function toast(text, bad = false) {
  const note = h(bad ? "div.bad" : "div", {}, text);
  document.getElementById("toasts").append(note);
  setTimeout(() => note.remove(), bad ? 12000 : 5000);
}

/** A dialog with a form. `submit` returns or throws; a thrown text stays in the dialog. */
export function ask(title, content, action, submit, { danger = false, canCancel = true } = {}) {
  return new Promise(resolve => {
    const trouble = inputMessage("p.finding.error", { role: "alert" });
    const go = h(`button.${danger ? "danger" : "main"}`, { type: "submit" }, action);
    const cancel = h("button", { type: "button", onclick: () => dialog.close() }, "Cancel");
    const form = h("form", { method: "dialog" }, content, trouble, h("div.row.end", {}, canCancel && cancel, go));
    const id = `d${Math.random().toString(36).slice(2)}`;
    const dialog = h("dialog", { "aria-labelledby": id }, h("h2", { id }, title), form);
    let done = false;
    form.addEventListener("submit", async event => {
      event.preventDefault();
      go.disabled = true;
      try {
        done = await submit() !== false;
        if (done) dialog.close();
      } catch (error) {
        fill(trouble, error.message);
      }
      go.disabled = false;
    });
    dialog.addEventListener("close", () => { dialog.remove(); resolve(done); });
    document.body.append(dialog);
    dialog.showModal();
  });
}

let fields = 0;

/** An input or select under its name. */
export function field(name, control) {
  control.id ||= `field-${++fields}`;
  return h("div.field", {}, h("label", { for: control.id }, name), control);
}

export function choice(options, value, attributes = {}) {
  const select = h("select", attributes, options.map(([name, text]) => h("option", { value: name }, text)));
  select.value = value;
  return select;
}

/** SQL or a command, with a button that copies it. */
export function copyable(text, label, otherButton) {
  const block = h("pre.sunk", { tabindex: "0" }, text);
  async function copy() {
    getSelection().selectAllChildren(block);
    // Browsers offer the clipboard only on secure origins.
    const isCopied = await navigator.clipboard?.writeText(text).then(() => true, () => false);
    toast(isCopied ? "Copied" : "Selected; copy it with the keyboard");
  }
  return h("div.copyable", {}, block, h("button", { type: "button", onclick: copy }, label), otherButton);
}

/** Gives the user a file. */
export function save(name, type, text) {
  const url = URL.createObjectURL(new Blob([text], { type }));
  h("a", { href: url, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(url), 10000);
}

/** JSON with line breaks, numbers as they are written; other texts as they are. */
export function pretty(text) {
  if (text.length > 200000 || !/^\s*[[{]/.test(text)) return text;
  let out = "", depth = 0, quoted = false;
  try { JSON.parse(text); } catch { return text; }
  for (let at = 0; at < text.length; at++) {
    const c = text[at];
    if (quoted) {
      out += c;
      if (c === "\\") out += text[++at];
      else if (c === "\"") quoted = false;
    } else if (c === "\"") { quoted = true; out += c; }
    else if (/\s/.test(c)) continue;
    else if (c === "{" || c === "[") {
      const empty = /^\s*[}\]]/.exec(text.slice(at + 1, at + 50));
      if (empty) { out += c + text[at + empty[0].length]; at += empty[0].length; }
      else out += `${c}\n${"  ".repeat(++depth)}`;
    } else if (c === "}" || c === "]") out += `\n${"  ".repeat(--depth)}${c}`;
    else if (c === ",") out += `,\n${"  ".repeat(depth)}`;
    else if (c === ":") out += ": ";
    else out += c;
  }
  return out;
}
