// One end of a new pipeline: a choice of systems, and the keys to which the chosen connector gives a display name.
import { choice, fill, h } from "./dom.js";
import { Draft, isError } from "./draft.js";
import { findingBlock } from "./remedies.js";
import { setting } from "./setting.js";

/** The key that the picker of tables sets. */
export const TABLES_KEY = "table.include.list";

/** A choice among the keys without a field, because a message can name any of them. */
function keyAdder(names, onAdd) {
  const select = choice(names.map(name => [name, name]), names[0], { "aria-label": "Another key" });
  const add = h("button", { type: "button", onclick: () => onAdd(select.value) }, "Add its field");
  return h("div.setting", {}, h("div.names", {}, "Another key"), select, h("div.help", {}, add));
}

/** A key whose values need more words than a drop-down list has room for. */
function questionGroup({ key, title, answers }, draft) {
  const option = (answer, index) => h("label.option", {},
    h("input", { type: "radio", name: key, checked: index === 0, onchange: () => draft.change({ [key]: answer.value }) }),
    h("strong", {}, answer.title), " ", h("span.soft.small", {}, answer.about));

  return h("div.question", { role: "radiogroup", "aria-label": title },
    h("p", { "aria-hidden": "true" }, title), h("div.options", {}, answers.map(option)));
}

/** The draft and the fields of one system. `linkKeys` are the keys that the wizard sets itself. */
async function shortForm(system, linkKeys, questions, signal) {
  const draft = new Draft("", { "connector.class": system.class, ...linkKeys });
  await Promise.all([draft.load(signal), draft.describe()]);

  const { labelled_keys: labelled, defaults } = draft.description;
  const isAsked = key => labelled.includes(key.name) || (key.required && !(key.name in defaults));
  const settingOf = key => setting(key, {
    isShort: true,
    example: system.examples?.[key.name],
    onInput: value => draft.change({ [key.name]: value }),
  });
  const hasOwnControl = ({ name }) => name === TABLES_KEY || questions.some(({ key }) => key === name);
  const editable = draft.keys.filter(key => !(key.name in linkKeys) && !hasOwnControl(key));
  const settings = editable.filter(isAsked).map(settingOf);

  // One key can change the default of another.
  const showDefaults = () => settings.forEach(one => one.setDefault(draft.description.defaults[one.key.name]));
  const onchange = () => draft.describe().then(showDefaults, () => { /* The step's own check reports the error. */ });
  showDefaults();

  const isMain = ({ key, isRequired }) => isRequired || (key.importance === "HIGH" && !(key.name in defaults));
  const optional = settings.filter(one => !isMain(one));
  const optionalNames = optional.map(one => one.key.display_name).join(", ");
  const otherKeys = editable.filter(key => !isAsked(key)).map(key => key.name).sort();
  const more = h("details.more", {},
    h("summary", {}, "More options ", optionalNames && h("span.small", {}, `(${optionalNames})`)),
    optional.map(one => one.element),
    keyAdder(otherKeys, offer));

  /** Adds a field for a further key, so that an error about it is no dead end. */
  function offer(name) {
    const key = editable.find(one => one.name === name);
    if (!key || settings.some(one => one.key === key)) return;

    const added = settingOf(key);
    added.setValue(draft.values[name] ?? "");
    settings.push(added);
    more.before(added.element);
    showDefaults();
    added.element.scrollIntoView({ block: "nearest" });
  }

  const element = h("div", { onchange },
    settings.filter(isMain).map(one => one.element), questions.map(question => questionGroup(question, draft)), more);
  return { draft, settings, more, element, offer };
}

export class End {
  /** What was entered for each system, which a change of mind keeps. */
  #forms = new Map();
  #fields = h("div.fields");
  #form = null;

  /** The findings of the last test. */
  findings = [];

  /** `role` is `source` or `sink`, and `linkKeys` returns the keys that follow from the pipeline's name. */
  constructor({ role, title, systems, linkKeys, questions = [], life }) {
    this.role = role;
    this.linkKeys = linkKeys;
    this.questions = questions;
    this.life = life;

    const option = (system, index) => h("label.option", {},
      h("input", { type: "radio", name: role, checked: index === 0, onchange: () => this.#choose(system) }),
      h("strong", {}, system.title), " ", h("span.soft.small", {}, system.about));
    this.element = h("section.card", {},
      h("div.options", { role: "radiogroup", "aria-label": title }, systems.map(option)), this.#fields);
    this.#choose(systems[0]);
  }

  get draft() {
    return this.#form.draft;
  }

  #choose(system) {
    this.system = system;
    if (!this.#forms.has(system)) {
      const fixedKeys = { ...this.linkKeys("new"), ...system.keys };
      this.#forms.set(system, shortForm(system, fixedKeys, this.questions, this.life.signal));
    }

    fill(this.#fields, h("p.empty", {}, "Loading…"));
    this.ready = this.#forms.get(system).then(form => {
      if (this.system !== system) return;
      this.#form = form;
      fill(this.#fields, form.element);
    }, this.life.failed);
  }

  /** Gives the connector the name and the topics of this pipeline. */
  async join(pipeline) {
    await this.ready;
    // A pipeline has the name of its source.
    this.draft.name = this.role === "source" ? pipeline : `${pipeline}-sink`;
    this.draft.change(this.linkKeys(pipeline));
  }

  /** Connects to its server. Returns whether no error was found. */
  async test() {
    this.findings = await this.draft.test({ strict: true });
    return !this.findings.some(isError);
  }

  /** Shows `findings` beside their fields, and returns the elements of those without a field. */
  placeFindings(findings, onFixed) {
    const { settings, more, offer } = this.#form;
    for (const { key } of findings) offer(key);
    for (const one of settings) one.showFindings(findings, finding => this.render(finding, onFixed));
    if (more.querySelector(".report")) more.open = true;

    const others = findings.filter(finding => !settings.some(one => one.key.name === finding.key));
    return others.map(finding => this.render(finding, onFixed));
  }

  /** `onFixed` is called after the user has applied a remedy. */
  render(finding, onFixed) {
    return findingBlock(finding, this.draft, changes => {
      this.draft.change(changes);
      for (const one of this.#form.settings) one.setValue(this.draft.values[one.key.name] ?? "");
      onFixed();
    });
  }
}
