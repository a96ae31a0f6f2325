// Creates a wizard's connectors, so that a rejection leaves none behind, and a cut connection can be followed by a retry.
import { get, path, post, put, remove } from "./api.js";
import { withoutPassword } from "./saved-input.js";

/** Throws unless the server accepts the name, and the drafts that are complete so far, as one new pipeline. */
export async function checkPipeline(name, source, sink) {
  const { findings } = await post("/v1/drafts/pipeline", { name, source: source?.config ?? null, sink: sink?.config ?? null });
  if (findings.length) throw new Error(findings.map(({ message }) => message).join("\n"));
}

/** What identifies a draft's connector, without a secret. */
function fingerprint(draft) {
  const isPlain = ([key, value]) => !draft.isPassword(key) && draft.shown(key, value) === value && withoutPassword(value) === value;
  return { name: draft.name, keys: Object.entries(draft.values).filter(isPlain) };
}

/** The connector with this fingerprint, and whether it `hasRun`; null if there is none. */
async function find({ name, keys }) {
  try {
    const { config, state } = await get(path`/v1/connectors/${name}/definition`);
    if (keys.some(([key, value]) => config[key] !== value)) return null;

    const hasRun = state !== "STOPPED" || (await get(path`/connectors/${name}/offsets`)).offsets.length > 0;
    return { name, hasRun };
  } catch (error) {
    if (error.status === 404) return null;
    throw error;
  }
}

/** Deletes the connectors that an interrupted creation has left, unless one has run. Returns whether one has. */
export async function settleAttempt(saved) {
  const attempt = saved.part("attempt");
  const found = (await Promise.all((attempt.connectors ?? []).map(find))).filter(Boolean);
  if (found.some(({ hasRun }) => hasRun)) return true;

  for (const { name } of found) await remove(path`/connectors/${name}`);
  return false;
}

/** Creates the drafts stopped, because a running source changes its database, and then starts them. `check` may throw first. */
export async function createConnectors(saved, drafts, check) {
  const attempt = saved.part("attempt");
  const wanted = drafts.map(fingerprint);
  const isCreated = await settleAttempt(saved) && JSON.stringify(attempt.connectors) === JSON.stringify(wanted);

  if (!isCreated) {
    await check();
    attempt.connectors = wanted;
    saved.save();

    try {
      for (const { name, config } of drafts) await post("/connectors", { name, config, initial_state: "STOPPED" });
    } catch (error) {
      await settleAttempt(saved).catch(() => { /* The next attempt does it. */ });
      throw error;
    }
  }

  for (const { name } of drafts) await put(path`/connectors/${name}/resume`);
}
