// A configuration that is being edited, and what the server says about it. It has no elements.
import { call, get, isAdmin, path, post, query } from "./api.js";
import { choicesOf } from "./catalog.js";

/** The server's placeholder for a secret. */
export const HIDDEN = "[hidden]";

const CONVERTERS = {
  "key.converter": "converter",
  "value.converter": "converter",
  "header.converter": "header_converter",
};
/** What counts as a secret until the server has judged the value. */
const SUSPECT = /password|secret|token|credential|authorization|:\/\/[^/]*@/i;

export const isError = finding => finding.severity === "error";

export class Draft {
  /** The definitions of the class's keys, each with its `choices`. */
  keys = [];
  /** The server's last description. */
  description = { defaults: {}, findings: [], labelled_keys: [], fitting_preset: null };

  /** Whether each `key=value` that the server has seen is a secret. */
  #verdicts = new Map();
  #requests = 0;

  constructor(name, values) {
    this.name = name;
    this.values = { ...values };
  }

  /** The configuration to send. */
  get config() {
    return { ...this.values, name: this.name || "new" };
  }

  /** Fetches the definitions of its `connector.class`. */
  async load(signal) {
    const kind = this.values["connector.class"];
    const [definitions, schema, plugins] = await Promise.all([
      get(path`/connector-plugins/${kind}/config`, signal),
      get(path`/v1/plugins/${kind}/schema`, signal),
      get("/connector-plugins?connectorsOnly=false", signal),
    ]);

    const classes = type => type && plugins.filter(plugin => plugin.type === type).map(plugin => plugin.class);
    const choices = name =>
      schema.properties[name]?.anyOf?.[0].enum ?? choicesOf(schema.title)[name] ?? classes(CONVERTERS[name]);

    this.className = schema.title;
    this.keys = definitions
      .filter(key => !["connector.class", "name"].includes(key.name))
      .map(key => ({ ...key, choices: choices(key.name) }));
  }

  /** Sets keys. A null removes its key. */
  change(changes) {
    this.values = withChanges(this.values, changes);
  }

  /** Updates the description. The server connects to nothing for this, so it is safe while a password is typed. */
  async describe() {
    if (!isAdmin()) {
      const definition = await get(path`/v1/connectors/${this.name}/definition`);
      this.description.defaults = definition.preset_defaults ?? {};
      return;
    }

    const request = ++this.#requests;
    const description = await this.judge(this.config);
    if (request === this.#requests) this.description = description;
  }

  /** What it would reveal in place of the stored connector of its name. */
  async reveals() {
    try {
      return (await post(path`/v1/connectors/${this.name}/reveals`, this.config)).reveals;
    } catch (error) {
      // The connector was deleted.
      if (error.status === 404) return [];
      throw error;
    }
  }

  /** Learns which values of `config` may be displayed, and returns its description. */
  async judge(config) {
    const description = await post("/v1/drafts/describe", config);

    for (const [key, value] of Object.entries(config)) {
      this.#verdicts.set(`${key}=${value}`, description.secret_keys.includes(key));
    }
    return description;
  }

  /**
   * Returns all findings. The server logs in with the credentials, so only a user's request may call this.
   * With `strict`, whatever would keep the connector from being healthy is an error. With `all`, errors do not hide the notes.
   */
  async test({ strict = false, all = false, signal } = {}) {
    const kind = this.values["connector.class"];
    const to = query(path`/v1/connector-plugins/${kind}/config/validate`, { strict, all });
    const { findings } = await call("PUT", to, this.config, signal);
    return findings;
  }

  /** A value as it may be displayed. */
  shown(key, value) {
    // Other roles get no secret from the server.
    if (!value || !isAdmin()) return value;

    const isSecret = this.#verdicts.get(`${key}=${value}`) ?? (this.isPassword(key) || SUSPECT.test(`${key}=${value}`));
    return isSecret ? HIDDEN : value;
  }

  /** All values as they may be displayed. */
  get shownValues() {
    return Object.fromEntries(Object.entries(this.values).map(([key, value]) => [key, this.shown(key, value)]));
  }

  isPassword(name) {
    return this.keys.some(key => key.name === name && key.type === "PASSWORD");
  }
}

/** A copy of `config` with these changes. A null removes its key. */
export function withChanges(config, changes) {
  return Object.fromEntries(Object.entries({ ...config, ...changes }).filter(([, value]) => value !== null));
}
