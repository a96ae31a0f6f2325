// The advice that the node gives once, when a source is created. It stays above the views until the user closes it.
import { fill, h, withCode } from "./dom.js";

export function advise(text) {
  if (!text) return;

  const place = document.getElementById("advice");
  fill(place, h("div.trouble.warn.fix", {},
    h("p.finding", {}, withCode(text)), h("button", { type: "button", onclick: () => fill(place) }, "Got it")));
}
