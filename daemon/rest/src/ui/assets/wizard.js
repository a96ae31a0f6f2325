// The view "New pipeline": a choice of jobs, and the navigation through a job's steps.
import { get } from "./api.js";
import { findPlugin } from "./catalog.js";
import { fill, h, heading, say, withCode } from "./dom.js";
import { End } from "./wizard-end.js";
import { JOBS, jobCards } from "./wizard-jobs.js";
import { stepsOf } from "./wizard-steps.js";

const TITLE = "New pipeline";

/** An end that offers those of `all` systems whose plugins the node has. */
export function endOf(plugins, all, options) {
  const systems = all.filter(system => findPlugin(plugins, system.class));
  if (!systems.length) throw new Error(`This build has no ${options.role} for this job.`);
  return new End({ ...options, systems });
}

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
  const source = endOf(plugins, job.sources, { role: "source", title: "Source", linkKeys: job.sourceKeys, questions: job.sourceQuestions, life });
  const sink = endOf(plugins, job.targets, { role: "sink", title: "Target", linkKeys: job.sinkKeys, life });
  fill(main, h("div.wizard", {},
    heading(h("a", { href: "#/new-pipeline" }, TITLE), job.title, job.about),
    new Wizard({ source, sink }, wizard => stepsOf(wizard, job)).elements));
  return TITLE;
}

export class Wizard {
  /** The pipeline's name. */
  name = "";

  #steps;
  #index = 0;
  #trail = h("ol.trail", { "aria-label": "Steps", tabindex: "-1" });
  #content = h("div.stack");
  #reports = h("div.reports", { role: "status" });
  #busy = h("span.soft.grow", { role: "status" });
  #back = h("button", { type: "button", onclick: () => this.#open(this.#index - 1) }, "Back");
  #test = h("button", { type: "button", onclick: () => this.test() }, "Test connection");
  #next = h("button.main", { type: "submit" });
  #controls = h("fieldset.stack", {},
    this.#content, this.#reports, h("div.row.actions", {}, this.#back, this.#busy, this.#test, this.#next));

  constructor({ source, sink }, createSteps) {
    this.source = source;
    this.sink = sink;
    this.#steps = createSteps(this);

    const form = h("form", { oninput: () => fill(this.#reports), onsubmit: event => this.#submit(event) }, this.#controls);
    this.elements = [this.#trail, form];
    this.#open(0);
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
    this.#controls.disabled = true;
    fill(this.#reports);
    say(this.#busy, "Checking…");

    try {
      return await action();
    } catch (error) {
      this.report(h("p.finding.error", {}, withCode(error.message)));
      return false;
    } finally {
      this.#controls.disabled = false;
      say(this.#busy, "");
      this.#reports.scrollIntoView({ block: "nearest" });
      (this.#content.querySelector("[aria-invalid]") ?? focused).focus();
    }
  }

  async #submit(event) {
    event.preventDefault();
    if (await this.test()) this.#open(this.#index + 1);
  }

  #open(index) {
    const step = this.#steps[index];
    this.#index = index;

    const item = ({ title }, at) => h(at < index ? "li.done" : "li", { "aria-current": at === index && "step" }, title);
    fill(this.#trail, this.#steps.map(item));
    fill(this.#content, step.content);
    fill(this.#reports);

    this.#back.hidden = index === 0;
    this.#test.hidden = !step.isTest;
    say(this.#next, step.action ?? "Continue");

    this.#trail.focus({ preventScroll: true });
    window.scrollTo(0, 0);
  }
}
