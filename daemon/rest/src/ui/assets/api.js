// The REST API, relative to where the page came from.

const base = new URL("..", document.baseURI);

/** A path with its parts encoded: path`/connectors/${name}`. */
export const path = (texts, ...values) => texts.reduce((all, text, place) => all + encodeURIComponent(values[place - 1]) + text);

/** Adds the parameters that have a value. */
export function query(to, parameters) {
  const given = Object.entries(parameters).filter(([, value]) => value !== "" && value !== null && value !== undefined && value !== false);
  return given.length ? `${to}?${new URLSearchParams(given)}` : to;
}

/** Sends and returns JSON as text, which keeps numbers of 64 bits exact. An error has the server's own message. */
export async function callText(method, to, body, signal) {
  const options = { method, signal, body, headers: { Accept: "application/json" } };
  if (body !== undefined) options.headers["Content-Type"] = "application/json";
  const response = await fetch(new URL(to.slice(1), base), options);
  const text = await response.text();
  if (!response.ok) {
    const error = new Error(parsed(text)?.message || `the server responded with status ${response.status}`);
    error.status = response.status;
    throw error;
  }
  return text;
}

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
