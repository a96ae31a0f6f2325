// Keys, values and headers of records, shown alike everywhere.
import { bytes, h, pretty } from "./dom.js";
import { changeEvent, changeSummary, changeTable } from "./diff.js";

/** Characters of a key or value that lists ask for: a change event in JSON begins with some thousands for its schema. */
export const MAX_CHARS = 20000;

/** The content as it is shown everywhere, without its schema. The server decodes it unless it is too long; then JsonConverter's envelope is only removed. */
export function payload({ text, cut, decoded, as_sent: asSent, format }) {
  if (decoded !== undefined) return asSent ?? decoded;
  const head = format === "json" && /^\{"schema":(?:null|\{.*?\}),"payload":/.exec(text);
  return head ? text.slice(head[0].length, cut ? undefined : -1) : text;
}

/** One line of a key or value. */
export function line(part) {
  if (!part) return h("span.soft", {}, "null");
  if (part.format === "bytes") return h("span.mono.soft", {}, `${bytes(part.bytes)} of binary data`);
  const text = payload(part), event = changeEvent(text);
  if (event) return h("span.mono", {}, h(`span.tag.${event.operation}`, {}, event.operation), " ", changeSummary(event).slice(0, 600));
  return h("span.mono", {}, text.slice(0, 600) || h("span.soft", {}, "empty"));
}

function hex(text) {
  let binary;
  try { binary = atob(text); } catch { return text; }
  const rows = [];
  for (let at = 0; at < binary.length && at < 4096; at += 16) {
    const row = [...binary.slice(at, at + 16)];
    const codes = row.map(c => c.charCodeAt(0).toString(16).padStart(2, "0")).join(" ");
    rows.push(`${at.toString(16).padStart(6, "0")}  ${codes.padEnd(48)} ${row.map(c => c >= " " && c <= "~" ? c : ".").join("")}`);
  }
  return rows.join("\n");
}

/** A text in pieces that the browser lays out only when they come into view: megabytes in one piece block it for minutes. */
function pieces(text) {
  if (text.length <= MAX_CHARS) return text;
  const all = [];
  for (let at = 0; at < text.length;) {
    let piece = text.slice(at, at + MAX_CHARS);
    // A piece ends with a line if it has one, and never in the middle of a character.
    if (at + MAX_CHARS < text.length) piece = piece.slice(0, piece.lastIndexOf("\n") + 1) || piece.replace(/[\uD800-\uDBFF]$/, "");
    all.push(h("span.piece", {}, piece));
    at += piece.length;
  }
  return all;
}

/** A whole key or value: the row of a change event first, then the payload, then the form in which it is stored. */
export function whole(name, part) {
  const text = part && (part.format === "bytes" ? hex(part.text) : payload(part));
  const about = part ? [part.format, bytes(part.bytes), part.cut && part.decoded === undefined && "truncated"].filter(Boolean).join(", ") : "null";
  const block = (label, content) => h("pre.sunk", { tabindex: "0", role: "group", "aria-label": label, dir: "auto" }, pieces(pretty(content) || " "));
  const folded = (label, content) => h("details", {}, h("summary.small", {}, label), block(`${name}: ${label}`, content));
  const event = part && changeEvent(text);
  return h("div.part", {}, h("div.row.small.soft", {}, h("strong", {}, name), about),
    part?.error && h("p.finding.error", {}, `Decoding failed: ${part.error}`),
    event ? [changeTable(event, part.as_sent && changeEvent(part.decoded)), folded("Whole event", text)] : part && block(name, text),
    part && part.format !== "bytes" && text !== part.text && folded(`${part.format === "json" ? "As stored, with its schema" : "Before decoding"}${part.cut ? " (truncated)" : ""}`, part.text));
}

export const headers = list => list.length > 0 && h("div", {}, h("div.small.soft", {}, h("strong", {}, "Headers")),
  h("dl.pairs.mono", {}, list.map(({ name, value }) => [h("dt", {}, name), h("dd", {}, value ? payload(value) : "null")])));

/** A part as the REST API takes it back. */
export const back = part => part === null ? null : part.format === "bytes" ? { base64: part.text } : part.text;

/** A table row that opens a second one below it. */
export function opening(cells, label, detail) {
  const button = cells.button;
  const element = h("tr.opens", {}, cells.list);
  let below = null;
  const toggle = () => {
    if (below) { below.remove(); below = null; } else {
      below = h("tr.open", {}, h("td.wide", { colspan: String(cells.list.length) }, detail()));
      element.after(below);
    }
    element.classList.toggle("open", Boolean(below));
    button.setAttribute("aria-expanded", String(Boolean(below)));
  };
  button.setAttribute("aria-expanded", "false");
  // The name includes the visible text, by which users of speech input address the button.
  button.setAttribute("aria-label", `${label}: ${button.textContent}`);
  // The button is for the keyboard. Selecting text does not open the row.
  element.addEventListener("click", event => { if (button.contains(event.target) || getSelection().isCollapsed) toggle(); });
  return element;
}
