// A configuration as a form made from its keys, as JSON beside it, and what a save would change.
import { fill, h, toast } from "./dom.js";
import { get, isAdmin, path, post, put } from "./api.js";
import { choicesOf } from "./catalog.js";
import { configChanges, diffLines } from "./diff.js";
import { preview } from "./preview.js";
import { setting } from "./setting.js";

const FIRST = ["connector.class", "name"];
const CONVERTERS = { "key.converter": "converter", "value.converter": "converter", "header.converter": "header_converter" };

/** Fills `place` with the form of a connector; a new one has no name yet. `examples` has sample values by key. */
export async function form(place, { name, kind, config, life, examples = {} }) {
  const [definitions, schema, plugins] = await Promise.all([path`/connector-plugins/${kind}/config`, path`/v1/plugins/${kind}/schema`,
    "/connector-plugins?connectorsOnly=false"].map(to => get(to, life.signal)));
  const keys = definitions.filter(key => !FIRST.includes(key.name));
  const choices = key => schema.properties[key]?.anyOf?.[0].enum ?? choicesOf(schema.title)[key]
    ?? (CONVERTERS[key] && plugins.filter(plugin => plugin.type === CONVERTERS[key]).map(plugin => plugin.class));
  const stored = name ? { ...config } : {};
  const values = { ...config };
  const has = wanted => keys.some(key => key.name === wanted);
  // Off by default only so that existing connectors keep their schemas.
  if (!name && has("native.types")) {
    values["native.types"] = "true";
    // A database sink then keeps a plain `numeric`, which holds every value. File formats need a scale.
    if (has("connection.url")) values["native.types.decimal.scale"] = "-1";
  }
  if (!name && has("replace.null.with.default")) values["replace.null.with.default"] = "false";
  const text = h("textarea", { rows: "8", spellcheck: "false", "aria-label": "Configuration as JSON" });
  const changes = h("div.changes"), wrong = h("p.finding.error", { role: "alert" }), save = h("button.main.admin", { type: "button" }, name ? "Save" : "Create");
  const title = h("input", { type: "text", id: "connector-name", value: name });
  const tryOut = h("button.admin", { type: "button" }, "Preview"), previewed = h("div");
  const find = h("input", { type: "search", placeholder: "Find a key", "aria-label": "Find a key" });
  const every = h("input", { type: "checkbox" });
  const controls = new Map();
  const fields = h("div");

  const groups = new Map();
  for (const key of keys) {
    const group = key.group || "Connector";
    if (!groups.has(group)) groups.set(group, []);
    groups.get(group).push(key);
  }
  // A new connector's form shows all warnings, the errors of the keys that the user has edited, and all errors after an attempt to use it.
  const edited = new Set();
  let showsAll = name !== "";
  const one = key => {
    const onInput = control => {
      control.value === "" ? delete values[key.name] : values[key.name] = control.value;
      edited.add(key.name);
      fromValues(control);
    };
    controls.set(key.name, setting(key, { choices: choices(key.name), example: examples[key.name], onInput }));
    return controls.get(key.name).element;
  };
  for (const [group, own] of groups) {
    fields.append(h("fieldset", { disabled: !isAdmin() }, h("legend", {}, group), own.sort((a, b) => a.order_in_group - b.order_in_group).map(one)));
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
    for (const [key, { control, setValue }] of controls) if (control !== source) setValue(values[key] ?? "");
    rejection = "";
    if (source !== text) text.value = JSON.stringify(values, null, 2);
    const changed = configChanges(stored, values);
    fill(changes, changed.length ? diffLines(changed) : h("span.soft", {}, "No changes."));
    save.disabled = name !== "" && !changed.length;
    tryOut.disabled = false;
    clearTimeout(timer);
    if (isAdmin()) timer = setTimeout(check, 400);
  }

  /** `rejection` is the error of the last save, until the next edit. */
  let timer = null, turn = 0, rejection = "";
  life.signal.addEventListener("abort", () => clearTimeout(timer));

  function showAllFindings() {
    showsAll = true;
    check();
  }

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
    const findings = told.findings.filter(({ key, severity }) =>
      showsAll || severity === "warning" || edited.has(key) || (key && !controls.has(key) && key in values));
    for (const [key, { showFindings }] of controls) showFindings(findings.filter(finding => finding.key === key));
    const rest = findings.filter(({ key }) => !controls.has(key)).map(({ key, message }) => key ? `${key}: ${message}` : message);
    fill(wrong, rest.join("\n") || rejection);
    filter();
  }

  text.addEventListener("input", () => {
    try {
      const read = JSON.parse(text.value);
      if (read?.constructor !== Object) throw new Error("the configuration must be an object");
      const nested = Object.keys(read).find(key => read[key] !== null && typeof read[key] === "object");
      if (nested) throw new Error(`the value of ${nested} must be a string`);
      for (const key of Object.keys(values)) delete values[key];
      for (const [key, value] of Object.entries(read)) if (value !== null) values[key] = String(value);
      for (const key of Object.keys(values)) edited.add(key);
      fill(wrong);
      fromValues(text);
      filter();
    } catch (error) {
      // A save would store the last valid text, not the one on the screen. A check under way would wipe the error.
      save.disabled = tryOut.disabled = true;
      clearTimeout(timer);
      turn++;
      fill(wrong, `Invalid JSON: ${error.message}`);
    }
  });
  save.addEventListener("click", async () => {
    const wanted = name || title.value.trim();
    if (!wanted) { fill(wrong, rejection = "The connector needs a name."); title.focus(); return; }
    save.disabled = true;
    try {
      const named = { ...values, name: wanted };
      // POST rejects a name that is taken; PUT would replace that connector.
      await (name ? put(path`/connectors/${name}/config`, named) : post("/connectors", { name: wanted, config: named }));
      toast(name ? `Saved: ${wanted}` : `Created: ${wanted}`);
      location.hash = `#/connector/${encodeURIComponent(wanted)}`;
    } catch (error) {
      fill(wrong, rejection = error.message);
      save.disabled = false;
      showAllFindings();
    }
  });
  find.addEventListener("input", filter);
  every.addEventListener("change", filter);
  title.addEventListener("input", () => fromValues(title));

  tryOut.addEventListener("click", async () => {
    tryOut.disabled = true;
    const accepted = await preview(previewed, name || title.value.trim(), values);
    tryOut.disabled = false;
    if (!accepted) showAllFindings();
  });
  text.readOnly = !isAdmin();

  fill(place, previewed, h("div.sides", {},
    h("section.card", {}, h("header", {}, find, h("span.grow"), h("label", {}, every, " All keys")),
      !name && h("div.setting.first", {}, h("label", { for: title.id }, "Connector name"), title), fields),
    h("section.card.aside", {}, h("header", {}, h("h2", {}, "JSON"), h("span.grow"), tryOut, save),
      h("div.pad.detail", {}, wrong, text, name !== "" && isAdmin() && [h("h2", {}, "Changes"), changes]))));
  fromValues(null);
  filter();
}
