// The view "New pipeline": a choice of jobs, and the navigation through a job's steps.
import { get } from "./api.js";
import { findPlugin } from "./catalog.js";
import { fill, h, heading, say, withCode } from "./dom.js";
import { SavedInput } from "./saved-input.js";
import { End } from "./wizard-end.js";
import { stepHistory } from "./wizard-history.js";
import { JOBS, jobCards } from "./wizard-jobs.js";
import { stepsOf } from "./wizard-steps.js";

const TITLE = "New pipeline";

/** An end that offers those of `all` systems whose plugins the node has. */
export function endOf(plugins, all, options) {
  const systems = all.filter(system => findPlugin(plugins, system.class));
  if (!systems.length) throw new Error(`This build has no ${options.role} for this job.`);
  return new End({ ...options, systems });
}

const explained = error => error.isUnanswered ? "The node did not respond. Your input is kept, so try again." : error.message;

export async function show({ main, life, parts: [id] }) {
  const job = JOBS[id];
  if (!job?.sources) {
    fill(main,
      heading(h("a", { href: "#/pipelines" }, "Pipelines"), TITLE, "What do you want to do?"),
      jobCards(),
      h("p.soft", {}, "For an API, a webhook, a query or a plugin, ", h("a", { href: "#/new" }, "create a connector"), "."));
    return TITLE;
  }

  const { plugins } = await get("/v1/plugins", life.signal);
  const saved = new SavedInput(`new-pipeline/${id}`);
  const source = endOf(plugins, job.sources, { role: "source", title: "Source", linkKeys: job.sourceKeys, questions: job.sourceQuestions, life, saved });
  const sink = endOf(plugins, job.targets, { role: "sink", title: "Target", linkKeys: job.sinkKeys, life, saved });
  fill(main, h("div.wizard", {},
    heading(h("a", { href: "#/new-pipeline" }, TITLE), job.title, job.about),
    new Wizard({ source, sink, life, saved }, wizard => stepsOf(wizard, job)).elements));
  return TITLE;
}

export class Wizard {
  /** The pipeline's name. */
  name = "";

  #steps;
  #index = 0;
  #life;
  #advance;
  #running = new AbortController();
  #trail = h("ol.trail", { "aria-label": "Steps", tabindex: "-1" });
  #content = h("fieldset.stack");
  #reports = h("div.reports", { role: "status" });
  #busy = h("span.soft.grow", { role: "status" });
  #cancel = h("button", { type: "button", hidden: true, onclick: () => this.#running.abort() }, "Cancel");
  #back = h("button", { type: "button", onclick: () => history.back() }, "Back");
  #test = h("button", { type: "button", onclick: () => this.test() }, "Test connection");
  #next = h("button.main", { type: "submit" });

  constructor({ source, sink, life, saved }, createSteps) {
    this.source = source;
    this.sink = sink;
    this.saved = saved;
    this.#life = life;
    this.#steps = createSteps(this);
    this.#advance = stepHistory(life, () => this.#index, index => this.#open(index));

    const form = h("form.stack", { oninput: () => this.#forgetResults(), onsubmit: event => this.#submit(event) },
      this.#content, this.#reports, h("div.row.actions", {}, this.#back, this.#busy, this.#cancel, this.#test, this.#next));
    saved.follow(form);

    this.elements = [saved.notice, this.#trail, form];
    this.#open(0);
  }

  /** It aborts the requests of the running action when the user cancels it, or leaves the step. */
  get signal() {
    return AbortSignal.any([this.#running.signal, this.#life.signal]);
  }

  /** Adds to the results below the step. */
  report(elements) {
    this.#reports.append(...[elements].flat());
  }

  /** Runs the step's checks, and stays on it. */
  test() {
    return this.run(this.#steps[this.#index].submit);
  }

  /** Runs an action while nothing can be edited, so that its result describes what is on the screen. */
  async run(action) {
    const focused = document.activeElement;
    this.#running = new AbortController();
    const { signal } = this;
    fill(this.#reports);
    this.#lock(true);

    try {
      return await action() && !signal.aborted;
    } catch (error) {
      this.report(h("p.finding.error", {}, withCode(explained(error))));
      return false;
    } finally {
      if (signal.aborted) fill(this.#reports);
      this.saved.save();
      this.#lock(false);
      this.#reports.scrollIntoView({ block: "nearest" });
      (this.#content.querySelector("[aria-invalid]") ?? focused).focus();
    }
  }

  /** Forgets the input, and opens what was created from it. */
  finish(address) {
    this.saved.end();
    if (!this.#life.isOver) location.hash = address;
  }

  #lock(isLocked) {
    for (const control of [this.#content, this.#back, this.#test, this.#next]) control.disabled = isLocked;

    // A request that creates a connector cannot be taken back.
    const isCreating = Boolean(this.#steps[this.#index].action);
    this.#cancel.hidden = !isLocked || isCreating;
    say(this.#busy, !isLocked ? "" : isCreating ? "Working…" : "Checking…");
  }

  #forgetResults() {
    fill(this.#reports);
    for (const end of [this.source, this.sink]) end?.forgetFindings();
  }

  async #submit(event) {
    event.preventDefault();
    if (!await this.test()) return;

    this.#open(this.#index + 1);
    this.#advance(this.#index);
  }

  #open(index) {
    const step = this.#steps[index];
    this.#running.abort();
    this.#index = index;

    const item = ({ title }, at) => h(at < index ? "li.done" : "li", { "aria-current": at === index && "step" }, title);
    fill(this.#trail, this.#steps.map(item));
    fill(this.#content, step.content);
    fill(this.#reports);

    if (index > 0) this.saved.notice?.remove();
    this.#back.hidden = index === 0;
    this.#test.hidden = !step.isTest;
    say(this.#next, step.action ?? "Continue");

    this.#trail.focus({ preventScroll: true });
    window.scrollTo(0, 0);
  }
}
