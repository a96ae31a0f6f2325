// A small chart of one number over time.
import { clock, h, time } from "./dom.js";

const SVG = "http://www.w3.org/2000/svg";

function shape(kind, attributes) {
  const element = document.createElementNS(SVG, kind);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  return element;
}

/** Draws `values` at `timestamps`; `null` is a gap. `show` writes a value for people. */
export function chart(title, timestamps, values, show, kind = "") {
  const known = values.filter(value => value !== null);
  const last = known.at(-1);
  const head = h("header", {}, h("h2", {}, title), h("span.soft.grow", {}), h("strong", {}, last === undefined ? "–" : show(last)));
  if (known.length < 2) {
    return h("section.card", {}, head, h("p.empty", {}, "Collecting data…"));
  }
  const most = Math.max(...known, 0), top = most || 1;
  const from = timestamps[0], length = timestamps.at(-1) - from || 1;
  const x = at => ((timestamps[at] - from) / length * 600).toFixed(1);
  const y = value => (116 - value / top * 108).toFixed(1);
  const parts = [];
  values.forEach((value, at) => {
    if (value === null) return;
    if (at === 0 || values[at - 1] === null) parts.push([]);
    parts.at(-1).push([x(at), y(value)]);
  });
  const picture = shape("svg", { viewBox: "0 0 600 120", preserveAspectRatio: "none", class: `chart ${kind}`, role: "img" });
  picture.setAttribute("aria-label", `${title}: now ${show(last)}, max ${show(most)}, since ${time(from)}`);
  picture.append(shape("line", { x1: 0, x2: 600, y1: 8, y2: 8, class: "grid" }), shape("line", { x1: 0, x2: 600, y1: 116, y2: 116, class: "grid" }));
  for (const part of parts) {
    const line = part.map(point => point.join(" ")).join("L");
    picture.append(shape("path", { class: "area", d: `M${part[0][0]} 116L${line}L${part.at(-1)[0]} 116Z` }));
    picture.append(shape("path", { class: "line", d: `M${line}` }));
  }
  const readout = h("span", {}, `max ${show(most)}`);
  picture.addEventListener("pointermove", event => {
    const box = picture.getBoundingClientRect();
    const wanted = from + (event.clientX - box.left) / box.width * length;
    const at = timestamps.findIndex(timestamp => timestamp >= wanted);
    if (at >= 0 && values[at] !== null) readout.textContent = `${time(timestamps[at])}: ${show(values[at])}`;
  });
  picture.addEventListener("pointerleave", () => { readout.textContent = `max ${show(most)}`; });
  const axis = h("div.axis", {}, h("span", {}, clock(from)), readout, h("span", {}, "now"));
  return h("section.card", {}, head, h("div.pad", {}, picture, axis));
}
