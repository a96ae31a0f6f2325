// The remedies of findings and problems. One that changes keys has a button.
import { getVersioned, path, sendIfUnchanged } from "./api.js";
import { shellCommand } from "./commands.js";
import { configChanges, diffLines, revealLines } from "./diff.js";
import { ask, copyable, h, toast, withCode } from "./dom.js";
import { Draft, withChanges } from "./draft.js";

/** The lines that differ between two configurations, without the secrets that `draft` knows. */
export function changedLines(draft, before, after) {
  const masked = configChanges(before, after).map(change => ({
    name: change.name,
    before: draft.shown(change.name, change.before),
    after: draft.shown(change.name, change.after),
  }));
  return diffLines(masked);
}

/** The patch of a fix that changes keys, in which a removed key is null. */
function patchOf({ set, remove }) {
  return Object.fromEntries([...remove.map(key => [key, null]), ...set]);
}

/** Shows what would change in a stored connector, and changes it after a confirmation. */
async function confirmChanges(configure) {
  const { connector } = configure;
  const changes = patchOf(configure);
  const at = path`/connectors/${connector}/config`;
  const { value: stored, version } = await getVersioned(at);
  const draft = new Draft(connector, withChanges(stored, changes));
  const [reveals] = await Promise.all([draft.reveals(), draft.describe(), draft.judge(stored)]);

  const content = [
    h("p", {}, "Its tasks restart with these changes."),
    h("div.changes", {}, changedLines(draft, stored, draft.values), revealLines(reveals)),
  ];
  if (await ask(`Change ${connector}?`, content, "Apply", () => sendIfUnchanged("PATCH", at, changes, version))) {
    toast(`Changed: ${connector}`);
  }
}

/** The button of a remedy that changes keys of a stored connector; null for any other remedy. */
export function applyButton(remedy, refresh) {
  const wanted = remedy.fix?.configure;
  const onclick = () => confirmChanges(wanted).then(refresh, error => toast(error.message, true));
  return wanted ? h("button.admin", { type: "button", onclick }, "Apply…") : null;
}

/** A remedy as text to copy. */
export function remedyBlock(instruction, text, label) {
  return h("div.remedy", {}, h("div.sentence", {}, `${instruction}:`), copyable(text, label));
}

function draftRemedy(remedy, draft, onChange) {
  const { instruction, action } = remedy;
  if (action.sql) return remedyBlock(instruction, action.sql, "Copy SQL");

  const wanted = remedy.fix?.configure;
  if (wanted?.connector !== draft.config.name) {
    return [remedyBlock(instruction, shellCommand(action.command), "Copy command"), applyButton(remedy)];
  }

  const changes = patchOf(wanted);
  return h("div.fix", {},
    h("div.changes", {}, changedLines(draft, draft.values, withChanges(draft.values, changes))),
    h("button", { type: "button", onclick: () => onChange(changes) }, "Apply"));
}

/** A finding about `draft`, with its remedies. `onChange` gets the changes that the user chooses. */
export function findingBlock({ severity, message, summary, remedies = [] }, draft, onChange) {
  return h("div.report", {},
    h(`p.finding.${severity}`, {}, withCode(summary ?? message)),
    remedies.map(remedy => draftRemedy(remedy, draft, onChange)));
}
