// Keeps a view current: polls while the page is visible, and less often while the server responds slowly.

/** The longest pause that a slow response causes, so that rates keep updating, unless that is less than `MIN_REST`. */
const MAX_BACKOFF_MS = 5000;
/** A pause lasts at least this many times as long as its request, which for thousands of tables can take seconds. */
const MIN_REST = 3;
const RETRY_MS = 1000;
/** The statuses that no retry changes: the session, the permission or the object is gone. */
const FINAL = [401, 403, 404];

/** The pause for a request that does work for each of these tables. */
export const paceOf = tables => Math.max(5000, tables * 60);

/** The life of one view: what it started ends with it. */
export class Life {
  /** The error of each poll that has failed twice in a row. */
  #errors = new Map();

  /** `failed` gets an error that ends the view. `interrupted` gets one that may pass, and nothing once it has. */
  constructor({ failed, interrupted } = {}) {
    this.controller = new AbortController();
    this.signal = this.controller.signal;
    this.failed = error => { if (!this.isOver) failed(error); };
    this.interrupted = interrupted;
  }

  end() {
    this.controller.abort();
  }

  get isOver() {
    return this.signal.aborted;
  }

  #report(look, error) {
    if (error) this.#errors.set(look, error);
    else this.#errors.delete(look);
    this.interrupted(this.#errors.values().next().value);
  }

  /** Calls `look` now and then every `pause` ms, which may be a function. Returns a function that looks at once. */
  watch(look, pause = 5000, { hasLooked = false } = {}) {
    let timer = null, busy = false, again = false, failures = 0;
    const usual = () => typeof pause === "function" ? pause() : pause;
    const turn = async () => {
      clearTimeout(timer);
      if (this.isOver) return;
      if (busy) { again = true; return; }
      if (document.hidden) return;

      busy = true;
      const began = performance.now();
      const error = await look(this.signal).then(() => null, cause => cause);
      busy = false;
      if (this.isOver) return;
      if (FINAL.includes(error?.status)) return this.failed(error);
      // Neither the network nor the server has caused it, so it is a fault of this script.
      if (error && !error.status && !error.isUnanswered) reportError(error);

      // One lost request does not take the page away.
      failures = error ? failures + 1 : 0;
      if (failures !== 1) this.#report(look, error);

      const spent = performance.now() - began;
      const rest = error ? RETRY_MS * Math.min(failures, 3) : Math.max(usual(), Math.min(spent * 100, MAX_BACKOFF_MS), spent * MIN_REST);
      timer = setTimeout(turn, again ? 0 : rest);
      again = false;
    };
    document.addEventListener("visibilitychange", turn, { signal: this.signal });
    this.signal.addEventListener("abort", () => clearTimeout(timer));
    if (hasLooked) timer = setTimeout(turn, usual());
    else turn();
    return () => { turn(); };
  }

  /** Draws what `load` returns, and again whenever that changes. Resolves after the first time, to the result of `watch`. */
  async follow(load, draw, pause) {
    let shown;
    const look = async signal => {
      const now = await load(signal), text = JSON.stringify(now);
      if (text !== shown) draw(now);
      shown = text;
    };
    await look(this.signal);
    return this.watch(look, pause, { hasLooked: true });
  }
}
