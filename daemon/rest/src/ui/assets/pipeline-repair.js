// The button that does what `levada repair` does: it shows the node's plan, runs what was confirmed, and says what remains.
import { get, path, query } from "./api.js";
import { isUnlimited, limitField, postWithLimit } from "./delete-limit.js";
import { ask, counted, fill, h, say, withCode } from "./dom.js";
import { paged } from "./pager.js";

const POLL_MS = 1000;

/** Whether a repair may run this step. Only the plan knows whether it does. */
export const isRepairStep = ({ operation }) => Boolean(operation?.restart || (operation?.fix && !operation.fix.configure));

/** A copy that has too many extra rows has no such step, but a repair with a higher limit corrects it. */
export const mayBeRepaired = ({ explanations = [] }) => explanations.some(({ level, kind, action, alternatives = [] }) =>
  kind?.name === "target_differs" || (level !== "note" && [action, ...alternatives].flat().some(isRepairStep)));

const list = lines => paged(h("ul.effects", { tabindex: "0" }), lines, line => h("li", {}, withCode(line)));
const rowsText = rows => isUnlimited(rows) ? "any number of rows" : counted(rows, "row");

/** The problems that the plan leaves to a person. */
function manualPart({ manual }) {
  if (!manual.length) return null;

  return [
    h("p", {}, h("strong", {}, "This needs a person:")),
    list(manual.map(({ problem, reasons }) => [`${problem.summary}.`, ...reasons].join(" "))),
  ];
}

/** Resolves to whether the user wants another repair. */
async function showAccount(name, { reason, results, plan }) {
  const done = results.flatMap(({ operation, failures }) => [`${failures.length ? "Failed" : "Done"}: ${operation}.`, ...failures]);
  const hasMore = plan.items.length > 0 || "needed_max_deletes" in plan;
  const content = [
    reason && h("p.finding.error", {}, reason),
    list(done),
    h("p", {}, `Now ${plan.connectors.map(one => `${one.name} is ${one.health}`).join(", ")}.`),
    plan.items.length > 0 && h("p", {}, "The plan has changed, and its new part was not confirmed."),
    manualPart(plan) ?? h("p", {}, "Nothing needs a person."),
  ];
  return await ask(`Repair of ${name}`, content, hasMore ? "Continue…" : "Close", () => true, { canCancel: hasMore }) && hasMore;
}

const hasWork = ({ items, awaited }) => items.length > 0 || awaited.length > 0;

/** Closing the dialog leaves a repair running. */
export async function repairPipeline(name) {
  const to = path`/v1/pipelines/${name}/repair`;
  let run = await postWithLimit(to, { dry_run: true });
  if (!hasWork(run.plan) && !("needed_max_deletes" in run.plan)) return showAccount(name, run);

  /** The plan on the screen, and the limit that it is for. */
  let shown;
  const place = h("div.stack");
  const status = h("p.soft", { role: "status" });
  const limit = limitField();
  const replan = () => draft().catch(error => say(status, error.message));
  limit.input.addEventListener("change", () => { if (limit.input.validity.valid) replan(); });

  function offerOf({ needed_max_deletes: rows }) {
    const onclick = () => { limit.set(rows); replan(); };
    return rows !== undefined && h("p", {}, "If the source's rows are right, the copies have to lose more than the limit allows. ",
      h("button", { type: "button", onclick }, `Allow ${rowsText(rows)}`));
  }

  function draw(plan, maxDeletes) {
    shown = { plan, maxDeletes };
    fill(place, list([...plan.lines, ...plan.awaited.map(({ summary }) => `Wait for the worker: ${summary}.`)]), manualPart(plan), offerOf(plan));
  }

  async function draft() {
    const maxDeletes = limit.input.value;
    const { plan } = await postWithLimit(to, { dry_run: true }, maxDeletes);
    if (maxDeletes === limit.input.value) draw(plan, maxDeletes);
  }

  async function follow() {
    // Only a plan that the user has seen runs.
    if (shown.maxDeletes !== limit.input.value) return draft().then(() => false);
    if (!hasWork(shown.plan)) throw new Error("Nothing can be repaired within this limit.");

    run = await postWithLimit(to, { confirmed: shown.plan.items }, shown.maxDeletes);
    while (run.state === "running" && status.isConnected) {
      say(status, `${run.phase}…`);
      await new Promise(resolve => { setTimeout(resolve, POLL_MS); });
      run = await get(query(to, { id: run.id }));
    }
  }

  draw(run.plan, "");
  const deletesMuch = ({ effects }) => effects.some(({ kind }) => kind === "empties" || kind === "deletes_any");
  const danger = "needed_max_deletes" in run.plan || run.plan.items.some(deletesMuch);
  const hasEnded = await ask(`Repair ${name}?`, [place, limit.element, status], "Repair", follow, { danger });
  return hasEnded && await showAccount(name, run) && repairPipeline(name);
}
