// A configuration as a form made from its keys, as JSON beside it, and what a save would change.
import { choice, fill, h, toast } from "./dom.js";
import { get, path, post, put } from "./api.js";

/** The view that makes a connector. */
export async function show({ main, life, parameters }) {
  const kind = parameters.get("class") || "";
  const head = h("div.head", {}, h("div.grow", {}, h("div.crumb", {}, h("a", { href: "#/connectors" }, "Connectors")), h("h1", {}, "New connector")));
  const place = h("div");
  if (kind) {
    fill(main, head, place);
    await form(place, { name: "", kind, config: { "connector.class": kind } });
    return "New connector";
  }
  const plugins = await get("/connector-plugins", life.signal);
  const group = (type, title, text) => h("section.card", {}, h("header", {}, h("h2", {}, title), h("span.soft", {}, text)),
    h("div.pad.row", {}, plugins.filter(plugin => plugin.type === type).map(plugin =>
      h("a.button", { href: `#/new?${new URLSearchParams({ class: plugin.class })}`, title: plugin.class }, plugin.class.split(".").at(-1)))));
  fill(main, head, h("div.cards", {}, group("source", "Sources", "from somewhere into topics"), group("sink", "Sinks", "from topics to somewhere")));
  return "New connector";
}

const FIRST = ["connector.class", "name"];

/** Fills `place` with the form of a connector; a new one has no name yet. */
export async function form(place, { name, kind, config }) {
  const keys = (await get(path`/connector-plugins/${kind}/config`)).filter(key => !FIRST.includes(key.name));
  const stored = name ? { ...config } : {};
  const values = { ...config };
  // Off by default only so that existing connectors keep their schemas.
  if (!name && keys.some(key => key.name === "native.types")) values["native.types"] = "true";
  const text = h("textarea", { rows: "8", spellcheck: "false", "aria-label": "Configuration as JSON" });
  const changes = h("div.changes"), wrong = h("p.finding.error", { role: "alert" }), save = h("button.main", { type: "button" }, name ? "Save" : "Create");
  const title = h("input", { type: "text", "aria-label": "Name of the connector", placeholder: "Name of the connector", value: name });
  const find = h("input", { type: "search", placeholder: "Find a key", "aria-label": "Find a key" });
  const every = h("input", { type: "checkbox" });
  const controls = new Map();
  const fields = h("div");

  const groups = new Map();
  for (const key of keys) {
    const group = key.group || "This connector";
    if (!groups.has(group)) groups.set(group, []);
    groups.get(group).push(key);
  }
  let number = 0;
  const one = key => {
    const id = `key-${number++}`;
    const control = key.type === "BOOLEAN" ? choice([["", `default (${key.default_value ?? "none"})`], ["true", "true"], ["false", "false"]], "", { id })
      : h("input", { id, type: key.type === "PASSWORD" ? "password" : "text", autocomplete: "off", placeholder: key.default_value ?? "" });
    control.addEventListener("input", () => { control.value === "" ? delete values[key.name] : values[key.name] = control.value; fromValues(control); });
    const finding = h("div.finding", { id: `${id}-finding` });
    control.setAttribute("aria-describedby", `${id}-help ${id}-finding`);
    const element = h("div.setting", {}, h("label", { for: id }, key.name, key.required && h("span.soft", {}, " (needed)")), control,
      h("div.help", { id: `${id}-help` }, key.documentation), finding);
    controls.set(key.name, { control, finding, element, key });
    return element;
  };
  for (const [group, own] of groups) {
    fields.append(h("fieldset", {}, h("legend", {}, group), own.sort((a, b) => a.order_in_group - b.order_in_group).map(one)));
  }

  function filter() {
    const wanted = find.value.trim().toLowerCase();
    for (const { element, key, finding } of controls.values()) {
      const used = key.name in values || finding.textContent || key.required || key.importance === "HIGH";
      element.hidden = wanted ? !`${key.name} ${key.documentation}`.toLowerCase().includes(wanted) : !(every.checked || used);
    }
    for (const part of fields.children) part.hidden = ![...part.querySelectorAll(".setting")].some(element => !element.hidden);
  }

  /** Everything that follows from `values`, but for what the user is typing in. */
  function fromValues(source) {
    for (const [key, { control }] of controls) if (control !== source) control.value = values[key] ?? "";
    if (source !== text) text.value = JSON.stringify(values, null, 2);
    const names = [...new Set([...Object.keys(stored), ...Object.keys(values)])].filter(key => (stored[key] ?? null) !== (values[key] ?? null));
    fill(changes, names.length ? names.map(key => h("div", {}, key in stored && h("del", {}, `− ${key} = ${stored[key]}`), key in stored && key in values && h("br"),
      key in values && h("ins", {}, `+ ${key} = ${values[key]}`))) : h("span.soft", {}, "Nothing is changed."));
    save.disabled = name !== "" && !names.length;
    clearTimeout(timer);
    timer = setTimeout(check, 400);
  }

  let timer = null, turn = 0;
  async function check() {
    const own = ++turn;
    let told;
    try {
      told = await put(path`/v1/connector-plugins/${kind}/config/validate`, { ...values, name: title.value || "new" });
    } catch (error) {
      fill(wrong, error.message);
      return;
    }
    if (own !== turn) return;
    for (const { finding, control } of controls.values()) { fill(finding); control.removeAttribute("aria-invalid"); }
    const rest = [];
    for (const { key, severity, message } of told.findings) {
      const known = controls.get(key);
      if (!known) { rest.push(`${key ? `${key}: ` : ""}${message}`); continue; }
      known.finding.className = `finding ${severity}`;
      known.finding.append(message, " ");
      if (severity === "error") known.control.setAttribute("aria-invalid", "true");
    }
    fill(wrong, rest.join("\n"));
    filter();
  }

  text.addEventListener("input", () => {
    try {
      const read = JSON.parse(text.value);
      if (read?.constructor !== Object) throw new Error("a configuration is an object");
      const nested = Object.keys(read).find(key => read[key] !== null && typeof read[key] === "object");
      if (nested) throw new Error(`the value of ${nested} must be a string`);
      for (const key of Object.keys(values)) delete values[key];
      for (const [key, value] of Object.entries(read)) if (value !== null) values[key] = String(value);
      fill(wrong);
      fromValues(text);
    } catch (error) {
      // A save would store the last valid text, not the one on the screen. A check under way would wipe the error.
      save.disabled = true;
      clearTimeout(timer);
      turn++;
      fill(wrong, `No valid JSON: ${error.message}`);
    }
  });
  save.addEventListener("click", async () => {
    const wanted = name || title.value.trim();
    if (!wanted) { fill(wrong, "The connector needs a name."); title.focus(); return; }
    save.disabled = true;
    try {
      const named = { ...values, name: wanted };
      // POST refuses a name that is taken; PUT would replace that connector.
      await (name ? put(path`/connectors/${name}/config`, named) : post("/connectors", { name: wanted, config: named }));
      toast(name ? `Saved: ${wanted}` : `Created: ${wanted}`);
      location.hash = `#/connector/${encodeURIComponent(wanted)}`;
    } catch (error) {
      fill(wrong, error.message);
      save.disabled = false;
    }
  });
  find.addEventListener("input", filter);
  every.addEventListener("change", filter);
  title.addEventListener("input", () => fromValues(title));

  fill(place, h("div.sides", {},
    h("section.card", {}, h("header", {}, !name && title, find, h("span.grow"), h("label", {}, every, " All keys")), fields),
    h("section.card", {}, h("header", {}, h("h2", {}, "As JSON"), h("span.grow"), save), h("div.pad.detail", {}, wrong, text, h("h2", {}, "What changes"), changes))));
  fromValues(null);
  filter();
}
