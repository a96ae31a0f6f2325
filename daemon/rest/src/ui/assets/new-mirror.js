// The view that creates a mirror: the two databases, the checks, and a picker for the tables.
import { advise } from "./advice.js";
import { ask, counted, field, fill, h, heading } from "./dom.js";
import { call } from "./api.js";
import { curlCommands } from "./commands.js";
import { HIDDEN } from "./draft.js";
import { checkList, settingsFields } from "./mirror-form.js";
import { paged } from "./pager.js";
import { SavedInput, withoutPassword } from "./saved-input.js";
import { tablePicker } from "./table-picker.js";

const TITLE = "New mirror";
const SOURCES = "postgres://…, mysql://… or mariadb://…, with a user, a host and a database.";
const TARGETS = "postgres://…, mysql://…, sqlite:/PATH/FILE, or iceberg: and a directory, an s3://, gs:// or abfss:// location, or a catalog's URL. Paths are on the node.";

const input = (type, attributes) => h("input", { type, spellcheck: "false", autocomplete: type === "password" ? "new-password" : "off", ...attributes });
const option = (box, text) => h("label", {}, box, " ", text);

const TARGET_COLUMN = {
  heading: "Target table",
  cell: one => [one.target_table ?? "–", one.target_has_rows && [" ", h("span.tag.update", {}, "has rows")]],
};

/** Asks before rows of the target are replaced. */
function confirmAdoption(tables) {
  const item = one => h("li", {}, `${one.target_table}: ${one.target_has_more_rows ? "at least " : ""}${counted(one.target_rows, "row")}`);
  const content = [h("p", {}, "These rows are deleted, and the source's rows take their place."), paged(h("ul.effects", { tabindex: "0" }), tables, item)];
  return ask(`Replace the rows of ${counted(tables.length, "table")}?`, content, "Replace rows", () => true, { danger: true });
}

/** A plan has variables in place of its secrets, which the node's environment is unlikely to define. */
function withHiddenSecrets({ name, config }) {
  const shown = ([key, value]) => [key, /^\$\{env:LEVADA_(SOURCE|TARGET)_\w+\}$/.test(value) ? HIDDEN : value];
  return { name, config: Object.fromEntries(Object.entries(config).map(shown)) };
}

const card = (title, ...children) => h("section.card", {}, h("header", {}, h("h2", {}, title)), h("div.pad.detail", {}, children));

/** The form's cards, and the `request` that they describe. */
function mirrorFields(saved) {
  const source = input("text", { required: true, placeholder: "postgres://app@db/shop" });
  const sourcePassword = input("password");
  const target = input("text", { required: true, placeholder: "sqlite:/var/lib/copies/shop.db" });
  const targetPassword = input("password");
  const name = input("text", { placeholder: "The source's database" });
  const prefix = input("text", { placeholder: "None" });
  const adopt = h("input", { type: "checkbox" });
  const settings = settingsFields();

  for (const [key, control] of Object.entries({ source, target })) saved.keep(key, control, withoutPassword);
  for (const [key, control] of Object.entries({ name, prefix, adopt })) saved.keep(key, control);
  settings.keepIn(saved);

  const element = h("div.cards", {},
    card("Source", field("Source URL", source), h("p.soft.small", {}, SOURCES), field("Source password", sourcePassword), field("Name of the mirror", name)),
    card("Target", field("Target URL", target), h("p.soft.small", {}, TARGETS), field("Target password", targetPassword),
      field("Prefix of the target's schemas", prefix), option(adopt, "Adopt tables that already have rows, and replace these rows")),
    card("Options", settings.elements));

  const request = () => ({
    source: source.value, target: target.value, name: name.value.trim() || null, adopt: adopt.checked, strict: true,
    source_password: sourcePassword.value, target_password: targetPassword.value,
    schema_prefix: prefix.value.trim() || null, ...settings.changes(),
  });
  return { element, request, addresses: [source, target, prefix] };
}

const isReady = plan => !plan.findings.some(one => one.is_error);

function verdictCard(plan) {
  const verdict = plan.exists ? "already exists" : isReady(plan) ? "can be created" : "cannot be created yet";
  return h("section.card", {}, h("header", {}, h("h2", {}, `Mirror ${plan.name} ${verdict}`)),
    h("div.pad", {}, checkList(plan.findings, ["source", "target"]),
      isReady(plan) && h("details.gap", {}, h("summary", {}, "The commands that create its connectors"),
        curlCommands(plan.connectors.map(withHiddenSecrets)))));
}

export function show({ main, life }) {
  const saved = new SavedInput("new-mirror");
  const fields = mirrorFields(saved);
  const picker = tablePicker({ extra: TARGET_COLUMN, choices: saved.part("tables") });
  const findings = h("div.detail.gap", { role: "status" });
  const check = h("button", { type: "submit" }, "Check");
  const create = h("button.main", { type: "button" }, "Create mirror");
  const controls = h("fieldset", {}, fields.element, h("div.row", {}, check, create), findings, picker.element);
  const form = h("form", {}, controls);

  const lead = "Check lists the tables and what is missing, and changes nothing.";
  fill(main, heading(h("a", { href: "#/new-pipeline" }, "New pipeline"), TITLE, lead), saved.notice, form);

  let running = new AbortController();
  const plan = tables => call("POST", "/v1/mirrors", { ...fields.request(), tables, dry_run: true }, running.signal);

  function report(planned) {
    fill(findings, verdictCard(planned));
    findings.scrollIntoView({ block: "nearest" });
  }

  /** The picker needs all tables, and the findings only the chosen ones. */
  async function examine() {
    const whole = await plan(null);
    picker.update(whole.tables);

    const tables = whole.tables.length ? picker.pattern() : null;
    const planned = tables === null ? whole : await plan(tables);
    report(planned);
    return planned;
  }

  async function start() {
    const planned = picker.needsTables() ? await examine() : await plan(picker.pattern());
    const filled = planned.tables.filter(one => one.target_has_rows);
    report(planned);
    if (!isReady(planned) || (filled.length && !await confirmAdoption(filled))) return;

    // The server completes or recognizes a mirror whose creation was interrupted, so a retry is safe.
    controls.disabled = true;
    const created = await call("POST", "/v1/mirrors", { ...fields.request(), tables: picker.pattern() });
    saved.end();
    if (life.isOver) return;

    advise(created.advice);
    location.hash = `#/mirror/${encodeURIComponent(created.name)}`;
  }

  async function run(action) {
    running = new AbortController();
    const { signal } = running;
    check.disabled = create.disabled = true;
    fill(findings, h("p.finding.soft", {}, "Connecting to the databases…"));

    await action().catch(error => fill(findings, !signal.aborted && h("p.finding.error", {}, error.message)));
    controls.disabled = check.disabled = create.disabled = false;
  }

  // A check ends with its input, even while it waits for a database.
  form.addEventListener("input", ({ target }) => {
    running.abort();
    fill(findings);
    if (fields.addresses.includes(target)) picker.update([]);
  });
  life.signal.addEventListener("abort", () => running.abort());
  saved.follow(form);

  form.addEventListener("submit", event => { event.preventDefault(); run(examine); });
  create.addEventListener("click", () => form.reportValidity() && run(start));
  return TITLE;
}
