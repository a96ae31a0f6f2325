// How a connector's health looks, and what can be done to connectors.
import { h, state, toast } from "./dom.js";
import { path, post, put } from "./api.js";

const KINDS = { FAILED: "bad", STALLED: "bad", DEGRADED: "warn", HEALTHY: "good", STARTING: "", PAUSED: "", STOPPED: "" };
/** Unhealthy first. */
export const ORDER = Object.keys(KINDS).sort((a, b) => rank(a) - rank(b));
function rank(name) { return ["FAILED", "STALLED", "DEGRADED", "STARTING", "PAUSED", "STOPPED", "HEALTHY"].indexOf(name); }
export const isUnhealthy = name => rank(name) < 3;
export const words = name => name.charAt(0) + name.slice(1).toLowerCase();
export const kind = name => KINDS[name] || "";
export const badge = name => state(words(name), kind(name));

/** Label, request, and the healths in which the action applies. */
const actions = {
  restart: ["Restart", name => post(path`/connectors/${name}/restart` + "?includeTasks=true"), ["FAILED", "STALLED", "DEGRADED", "STARTING", "HEALTHY"]],
  resume: ["Resume", name => put(path`/connectors/${name}/resume`), ["PAUSED", "STOPPED"]],
  pause: ["Pause", name => put(path`/connectors/${name}/pause`), ["STALLED", "DEGRADED", "STARTING", "HEALTHY"]],
  stop: ["Stop", name => put(path`/connectors/${name}/stop`), ORDER.filter(health => health !== "STOPPED")],
};

/** Applies an action to several connectors and reports the result. */
export async function act(action, names) {
  const [word, call] = actions[action];
  const ends = await Promise.allSettled(names.map(call));
  const failed = ends.map((end, at) => end.reason && `${names[at]}: ${end.reason.message}`).filter(Boolean);
  const done = names.length - failed.length;
  if (done) toast(`${word}: ${done === 1 && names.length === 1 ? names[0] : `${done} connectors`}`);
  if (failed.length) toast(failed.slice(0, 3).join("\n"), true);
}

/** A button for each action. `update` takes the connectors as `{ name, health }`, and shows the actions that apply to one of them. */
export function actionButtons(after) {
  let connectors = [];
  const targets = action => connectors.filter(({ health }) => actions[action][2].includes(health)).map(({ name }) => name);
  const buttons = new Map(Object.entries(actions).map(([action, [word]]) =>
    [action, h("button.operate", { type: "button", hidden: true, onclick: async () => { await act(action, targets(action)); after(); } }, word)]));
  return { elements: [...buttons.values()], update(now) {
    connectors = now;
    for (const [action, button] of buttons) button.hidden = !targets(action).length;
  } };
}
