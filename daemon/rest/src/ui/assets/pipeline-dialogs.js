// The dialogs that show the server's plan for an edit or a removal of a pipeline, and ask before it is carried out.
import { get, path, query, sendIfUnchanged } from "./api.js";
import { ask, copyable, fill, h, toast, withCode } from "./dom.js";
import { checkList } from "./mirror-form.js";
import { paged } from "./pager.js";

/** A box for each consequence that the server wants accepted. The dialog cannot be submitted without them. */
const confirmationBoxes = (confirmations = []) => confirmations.map(({ message }) =>
  h("label.confirmation", {}, h("input", { type: "checkbox", required: true }), h("span", {}, h("strong", {}, "I accept: "), withCode(message))));

/** Shows the errors of an edit's `plan` in `status`, or else its effects. Resolves to whether `apply` has run. */
export function reviewEdit(plan, status, apply) {
  const hasErrors = plan.findings.some(one => one.is_error);
  fill(status, hasErrors ? checkList(plan.findings) : !plan.effects.length && "Nothing has changed.");
  if (hasErrors || !plan.effects.length) return false;

  const content = [
    paged(h("ul.effects", { tabindex: "0" }), plan.effects, ({ message }) => h("li", {}, withCode(message))),
    plan.findings.length > 0 && checkList(plan.findings),
    confirmationBoxes(plan.confirmations),
  ];
  const danger = plan.effects.some(({ kind }) => ["reveal", "remove"].includes(kind));
  return ask("Apply these changes?", content, "Apply", apply, { danger });
}

/** The kinds that a pipeline has one of for each table. They come last, so that they do not push the slot out of sight. */
const isNumerous = ({ kind }) => kind === "topic";

function itemList(title, unordered) {
  const items = unordered.toSorted((a, b) => isNumerous(a) - isNumerous(b));
  const item = ({ message, actions }) => h("li", {}, withCode(message), actions.map(action => copyable(action, "Copy")));
  return items.length > 0 && h("div", {}, h("h3", {}, title), paged(h("ul.effects.plan", { tabindex: "0", "aria-label": title }), items, item));
}

export async function removePipeline(name) {
  const at = path`/v1/pipelines/${name}`;
  const plan = await get(`${at}/removal`);
  const content = [
    itemList("Removes", plan.removes),
    itemList("Keeps", plan.keeps),
    plan.notes.map(note => h("p.soft", {}, withCode(note))),
    confirmationBoxes(plan.confirmations),
  ];

  let done = null;
  async function send() {
    const discards = plan.confirmations.some(({ kind }) => kind === "discard_unread");
    done = await sendIfUnchanged("DELETE", query(at, { discard_unread: discards }), undefined, `"${plan.revision}"`);
  }
  if (!await ask(`Remove pipeline ${name}?`, content, "Remove", send, { danger: true })) return;

  // A change of the address closes all dialogs, so the next one has to wait for it.
  await new Promise(resolve => {
    addEventListener("hashchange", resolve, { once: true });
    location.hash = "#/pipelines";
  });
  toast(`Removed: ${name}`);

  // A statement must not vanish with a toast, because nothing else knows it any more.
  const left = done.keeps.filter(item => item.actions.length || !plan.keeps.some(({ message }) => message === item.message));
  if (left.length) await ask(`Pipeline ${name} was removed`, itemList("Kept", left), "Close", () => true, { canCancel: false });
}
