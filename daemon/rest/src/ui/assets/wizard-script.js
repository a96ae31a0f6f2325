// The one script with which an administrator prepares the database of a new source.
import { post, query } from "./api.js";
import { copyable, fill, h, save, withCode } from "./dom.js";
import { isError } from "./draft.js";

const OPTIONS = {
  functions: "Let the role publish new tables. It can then read any table in the schemas that the script names.",
  event_trigger: "Install an event trigger, so that no update fails when a migration drops a key.",
};
/** The keys whose errors the server's script ends: it prepares the role and the publication. */
const PREPARED_KEYS = ["database.user", "publication.autocreate.mode", "publication.name"];
const SCRIPTED_KINDS = ["table_not_captured", "row_security", "server_setup", "writes_blocked"];
/** A change of the selection is checked once the user has paused for this long. */
const PAUSE_MS = 400;

/** The statements of a finding's first remedy. Later remedies are alternatives. */
function statementsOf({ remedies = [] }) {
  const end = remedies.findIndex((remedy, index) => index > 0 && !remedy.is_next_step);
  const steps = end < 0 ? remedies : remedies.slice(0, end);
  return steps.every(({ action }) => action.sql) ? steps : [];
}

/** Whether a finding's SQL is needed to capture the selection. Other SQL, as for dropping a slot, needs a decision. */
const hasRequiredSql = finding => isError(finding) && SCRIPTED_KINDS.includes(finding.kind.name) && statementsOf(finding).length > 0;

/** The server's script may withhold BYPASSRLS, so the statement for row security stays. */
const isPrepared = finding => isError(finding) && finding.kind.name !== "row_security"
  && PREPARED_KEYS.includes(finding.key) && statementsOf(finding).length > 0;

/** Whether the role needs the server's script for one of these tables. */
const needsPreparation = (source, tables) => Boolean(source.system.hasScript) && tables.some(({ access }) => access === "missing");

/** The findings about these tables that the script ends. */
export const scriptedFindings = (source, findings, tables) =>
  findings.filter(finding => hasRequiredSql(finding) || (needsPreparation(source, tables) && isPrepared(finding)));

/** A name with a line break must not end the comment. */
const comment = text => `-- ${text.replace(/\p{Cc}/gu, " ")}`;

function sqlOf(finding) {
  const steps = statementsOf(finding).flatMap(({ instruction, action }) => [comment(`${instruction}:`), action.sql]);
  return [comment(finding.summary ?? finding.message), ...steps].join("\n");
}

/**
 * A card with the script. `inspect` returns the `config`, and its `findings` and `tables` if the role can connect yet.
 * Call `update` when these may have changed, with the findings that are known to need the script.
 */
export function scriptCard({ source, saved }, about, inspect) {
  const chosen = saved.part("script");
  let requests = 0;

  const option = ([name, text]) => h("p", {}, h("label", {},
    h("input", { type: "checkbox", name, onchange: ({ target }) => choose(name, target.checked) }), " ", text));
  const options = h("div", {}, Object.entries(OPTIONS).map(option));
  const need = h("span.tag.update", {}, "required");
  const output = h("div.script", { role: "status" });
  const details = h("details.pad", { ontoggle: () => update() },
    h("summary", {}, "Script for the database's administrator ", need), h("p.soft", {}, about), options, output);
  const element = h("section.card", {}, details);

  function choose(name, isChosen) {
    chosen[name] = isChosen;
    update();
  }

  function showNeed(needed) {
    need.hidden = !needed.length;
    for (const box of options.querySelectorAll("input")) box.checked = Boolean(chosen[box.name]);
    options.hidden = !source.system.hasScript;
    element.hidden = !source.system.hasScript && !needed.length;
  }

  async function load() {
    const { config, findings = [], tables = [] } = await inspect();
    const needed = scriptedFindings(source, findings, tables);
    const isAsked = Object.values(chosen).includes(true) || !needed.length;
    const prepares = needsPreparation(source, tables) || (source.system.hasScript && isAsked);

    // The server's script publishes only tables with a replica identity, so the fixes come first.
    const parts = needed.filter(finding => !(prepares && isPrepared(finding))).map(sqlOf);
    if (prepares) parts.push((await post(query("/v1/drafts/preparation", chosen), config)).sql);

    const sql = parts.join("\n\n");
    const reasons = needed.map(finding => h("li", {}, h("span.clip.sentence", {}, withCode(finding.summary ?? finding.message))));
    const content = [
      copyable(sql, "Copy SQL", h("button", { type: "button", onclick: () => save("prepare.sql", "application/sql", sql) }, "Download")),
      needed.length > 0 && h("details", {}, h("summary", {}, "Why it is needed"), h("ul.effects", {}, reasons)),
    ];
    return { needed, content };
  }

  async function update(needed) {
    const request = ++requests;
    if (needed) showNeed(needed);
    if (needed?.length) details.open = true;

    // An outdated script could grant other tables, so it must not stay on the screen.
    fill(output);
    if (element.hidden || !details.open) return;

    fill(output, h("p.soft", {}, "Writing the script…"));
    await new Promise(resolve => { setTimeout(resolve, PAUSE_MS); });

    // In another step, the user may be typing the password with which the check would log in.
    if (request !== requests || !element.isConnected) return;

    const result = await load().catch(error => ({ content: h("p.finding.warning", {}, withCode(error.message)) }));
    if (request !== requests) return;

    fill(output, result.content);
    if (result.needed) showNeed(result.needed);
  }

  showNeed([]);
  return { element, update };
}
