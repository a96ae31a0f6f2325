// The buttons that carry out the steps of a problem's action.
import { get, path, post, put } from "./api.js";
import { limitField, postWithLimit } from "./delete-limit.js";
import { ask, h, say, toast } from "./dom.js";
import { applyButton } from "./remedies.js";
import { confirmResyncFix } from "./resync.js";

const POLL_MS = 1000;

async function repair({ sink, table }, maxDeletes) {
  const to = path`/v1/connectors/${sink}/verifications`;
  let run = await postWithLimit(to, { repair: true, tables: table ? [table] : [] }, maxDeletes);
  while (run.state === "running") {
    await new Promise(resolve => { setTimeout(resolve, POLL_MS); });
    run = await get(to);
  }

  const reason = run.reason ?? run.tables.find(one => one.repair?.reason)?.repair.reason;
  if (run.verdict !== "equal") throw new Error(`Sink ${sink} was not found equal: ${reason ?? "its page shows why"}`);
}

/** One repair follows the other, because the rows of the first also reach the other sinks. */
function confirmRepairs(repairs) {
  const status = h("p.soft", { role: "status" });
  const text = "The rows that differ are sent again, and every consumer of their topics receives them. "
    + "Rows that the source lacks are deleted. If there are more than the limit, none is.";
  const limit = limitField();

  return ask(`Repair ${repairs.map(({ sink }) => sink).join(", ")}?`, [h("p", {}, text), limit.element, status], "Repair", async () => {
    for (const one of repairs) {
      say(status, `Repairing ${one.sink}…`);
      await repair(one, limit.input.value);
    }
  });
}

/** The list of buttons for each step. Several repairs share the button of the last one. */
export function buttonsOf(steps, { refresh, resync }) {
  const repairs = steps.map(({ operation }) => operation?.fix?.repair).filter(Boolean);

  function button(role, text, action) {
    const onclick = () => action().then(() => refresh(), error => toast(error.message, true));
    return h(`button.${role}`, { type: "button", onclick }, text);
  }

  function confirmResync(fix, caution) {
    return resync && fix.tables.one && !caution ? resync(fix.tables.one, fix.max_deletes) : confirmResyncFix(fix, caution);
  }

  return steps.map(({ operation, caution }) => {
    const { fix, restart, edit, dismiss } = operation ?? {};
    return [
      applyButton({ fix }, refresh),
      fix?.repair && fix.repair === repairs.at(-1) && button("admin", "Repair…", () => confirmRepairs(repairs)),
      fix?.resync?.source && button("admin", "Resynchronize…", () => confirmResync(fix.resync, caution)),
      restart && button("operate", "Retry now", () => post(`${path`/connectors/${restart}/restart`}?includeTasks=true`)),
      edit && h("a.button.admin", { href: path`#/connector/${edit}/config` }, "Edit configuration"),
      dismiss && button("operate", "Dismiss", () => put(path`/v1/connectors/${dismiss.connector}/dismissals/${dismiss.id}`)),
    ].filter(Boolean);
  });
}
