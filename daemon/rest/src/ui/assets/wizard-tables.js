// The step of "New pipeline" that selects a database's tables, and hides columns before their first snapshot.
import { call } from "./api.js";
import { counted, h, withCode } from "./dom.js";
import { isError } from "./draft.js";
import { literal, tablePicker } from "./table-picker.js";
import { TABLES_KEY } from "./wizard-end.js";
import { tablesSummary } from "./wizard-review.js";
import { scriptCard, scriptedFindings } from "./wizard-script.js";

/** The keys of the rules, by the state that they give a column. */
const RULE_KEYS = { masked: "column.mask.with.8.chars", excluded: "column.exclude.list" };
/** The keys with an error that a second connection would meet too. */
const ADDRESS_KEYS = ["database.hostname", "database.port"];
const ABOUT = "It lets the source read and publish the selected tables. Continue once it has been run.";

export function tablesStep(wizard) {
  const { source } = wizard;
  const picker = tablePicker({ choices: wizard.saved.part("tables") });
  const script = scriptCard(wizard, ABOUT, inspect);
  picker.element.addEventListener("change", () => script.update());

  /** The picker's patterns in each key. They follow those that the user has typed in the first step. */
  const added = new Map();

  function setRules(columnsIn) {
    for (const [state, key] of Object.entries(RULE_KEYS)) {
      const value = source.draft.values[key] ?? "";
      const earlier = added.get(key);
      const typed = earlier && value.endsWith(earlier) ? value.slice(0, -earlier.length).replace(/,$/, "") : value;

      added.set(key, columnsIn(state).map(literal).join(","));
      source.draft.change({ [key]: [typed, added.get(key)].filter(Boolean).join(",") || null });
    }
  }

  function applySelection() {
    source.draft.change({ [TABLES_KEY]: picker.pattern() });
    setRules(picker.changedColumns);
  }

  const listTables = (signal, config = source.draft.config) => call("POST", "/v1/drafts/tables", config, signal);

  /** Whether the last test has failed to log in. Failed logins can lock the account, and a server that hangs takes long. */
  const hasNoConnection = () =>
    source.findings.some(finding => isError(finding) && (source.draft.isPassword(finding.key) || ADDRESS_KEYS.includes(finding.key)));

  /** The server says what the rules hide, including those that were typed. It lists no excluded column. */
  async function summarize() {
    const { config } = source.draft;
    const tables = await listTables(wizard.signal);

    const others = Object.entries(config).filter(([key]) => !key.startsWith("column."));
    const hasRules = others.length < Object.keys(config).length;
    const complete = hasRules ? await listTables(wizard.signal, Object.fromEntries(others)) : tables;

    const states = new Map(tables.map(({ table, columns }) => [table, columns]));
    const withStates = ({ table, columns }) =>
      ({ table, columns: { ...Object.fromEntries(Object.keys(columns).map(name => [name, "excluded"])), ...states.get(table) } });
    return tablesSummary(complete.filter(({ table }) => states.has(table)).map(withStates), picker.followsNew(tables));
  }

  async function inspect() {
    applySelection();
    const { config } = source.draft;
    const tables = await listTables();
    return { config, tables, findings: await source.draft.test({ strict: true, all: true }) };
  }

  /** Shows the errors of the last test beside their fields, unless the script ends them. Returns both kinds. */
  function sortFindings(tables) {
    const scripted = scriptedFindings(source, source.findings, tables);
    const errors = source.findings.filter(finding => isError(finding) && !scripted.includes(finding));
    return { scripted, errors, unplaced: source.placeFindings(errors, () => wizard.test()) };
  }

  async function load() {
    const { draft } = source;
    draft.change({ [TABLES_KEY]: null });
    setRules(() => []);
    const isValid = await source.test(wizard.signal);

    const tables = hasNoConnection() ? [] : await listTables(wizard.signal).catch(error => {
      if (isValid) throw error;
      return [];
    });

    if (!tables.length) {
      wizard.report(source.placeFindings(source.findings.filter(isError), () => wizard.test()));
      if (isValid) throw new Error("The user can see no table. Check the database's name and the privileges.");
      return false;
    }

    // An error may concern only tables that the user will leave out, so the next step decides.
    const { scripted, unplaced } = sortFindings(tables);
    picker.update(tables);
    script.update(scripted);

    const next = scripted.length > 0 && " An administrator has to prepare it; the next step has the script.";
    wizard.report([...unplaced, h(isValid ? "p.finding.passed" : "p.finding", {}, `Connected. The database has ${counted(tables.length, "table")}.`, next)]);
    return true;
  }

  async function submit() {
    applySelection();
    if (await source.test(wizard.signal)) return true;

    const { scripted, errors } = sortFindings(hasNoConnection() ? [] : await listTables(wizard.signal).catch(() => []));
    wizard.report(errors.map(finding => source.render(finding, () => wizard.test())));

    if (scripted.length) {
      script.update(scripted);
      wizard.report([
        h("p.finding.error", {}, "The database is not prepared yet. Have an administrator run the script, or leave out the tables that need it."),
        h("ul.effects", { tabindex: "0" }, scripted.map(finding => h("li", {}, withCode(finding.summary ?? finding.message)))),
      ]);
    }
    return false;
  }

  return { title: "Tables", content: [picker.element, script.element], load, summarize, submit };
}
