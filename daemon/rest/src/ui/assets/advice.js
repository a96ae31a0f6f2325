// The advice that the node gives once, when a source is created. It stays among the notes of the page that follows.
import { fill, h, withCode } from "./dom.js";

/** The page of a pipeline or a connector takes it over. */
export const advice = h("div.advice", { role: "note", "aria-label": "Advice" });

let isForNextPage = false;

/** Ends the advice, unless it has yet to be shown. */
export function turnPage() {
  if (!isForNextPage) fill(advice);
  isForNextPage = false;
}

export function advise(text) {
  if (!text) return;

  isForNextPage = !advice.isConnected;
  fill(advice, h("span.tag", {}, "Note"), h("p.finding.soft.grow", {}, withCode(text)),
    h("button", { type: "button", onclick: () => fill(advice) }, "Got it"));
}
