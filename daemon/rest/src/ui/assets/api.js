// The REST API, relative to where the page came from.
import { advise } from "./advice.js";

export const base = new URL("..", document.baseURI);

/** A path with its parts encoded: path`/connectors/${name}`. */
export const path = (texts, ...values) => texts.reduce((all, text, place) => all + encodeURIComponent(values[place - 1]) + text);

/** Adds the parameters that have a value. */
export function query(to, parameters) {
  const given = Object.entries(parameters).filter(([, value]) => value !== "" && value !== null && value !== undefined && value !== false);
  return given.length ? `${to}?${new URLSearchParams(given)}` : to;
}

/** Returns the response's text and its ETag. An error has the server's own message and `status`, or else `isUnanswered`. */
async function send(method, to, { body, signal, version }) {
  const options = { method, signal, body, cache: "no-store", headers: { Accept: "application/json" } };
  if (version) options.headers["If-Match"] = version;
  if (body !== undefined) options.headers["Content-Type"] = "application/json";
  const unanswered = cause => { throw Object.assign(new Error("No response from the node", { cause }), { name: cause.name, isUnanswered: true }); };
  const response = await fetch(new URL(to.slice(1), base), options).catch(unanswered);
  const text = await response.text().catch(unanswered);
  if (!response.ok) {
    const error = new Error(parsed(text)?.message || `the server responded with status ${response.status}`);
    error.status = response.status;
    throw error;
  }
  advise(response.headers.get("Levada-Advice"));

  // A proxy that compresses a response marks its tag as weak.
  return { text, version: response.headers.get("ETag")?.replace(/^W\//, "") };
}

/** Sends and returns JSON as text, which keeps numbers of 64 bits exact. */
export const callText = async (method, to, body, signal) => (await send(method, to, { body, signal })).text;

/** A resource's `value`, and its `version` for `sendIfUnchanged`. */
export async function getVersioned(to, signal) {
  const { text, version } = await send("GET", to, { signal });
  return { value: parsed(text), version };
}

/** The status with which `sendIfUnchanged` fails if the connector no longer has that version. */
export const CHANGED_MEANWHILE = 412;

export const sendIfUnchanged = async (method, to, body, version) => parsed((await send(method, to, { body: JSON.stringify(body), version })).text);

function parsed(text) {
  try { return JSON.parse(text); } catch { return null; }
}

/** Sends and returns JSON as values. */
export const call = async (method, to, body, signal) => parsed(await callText(method, to, JSON.stringify(body), signal));

/** Whether the user may do everything. The style sheet hides elements of the classes `admin` and `operate` from lesser roles. */
export const isAdmin = () => document.documentElement.dataset.role === "admin";

export const get = (to, signal) => call("GET", to, undefined, signal);
export const post = (to, body = {}) => call("POST", to, body);
export const put = (to, body) => call("PUT", to, body);
export const patch = (to, body) => call("PATCH", to, body);
export const remove = to => call("DELETE", to);
