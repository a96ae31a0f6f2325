// One end of a new pipeline: a choice of systems, and the keys to which the chosen connector gives a display name.
import { choice, fill, h } from "./dom.js";
import { Draft, isError } from "./draft.js";
import { findingBlock } from "./remedies.js";
import { withoutPassword } from "./saved-input.js";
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
function questionGroup({ key, title, answers }, value, enter) {
  const option = answer => h("label.option", {},
    h("input", { type: "radio", name: key, checked: answer.value === value, onchange: () => enter({ [key]: answer.value }) }),
    h("strong", {}, answer.title), " ", h("span.soft.small", {}, answer.about));

  return h("div.question", { role: "radiogroup", "aria-label": title },
    h("p", { "aria-hidden": "true" }, title), h("div.options", {}, answers.map(option)));
}

/** The draft and the fields of one system. The wizard sets `linkKeys` itself, and saves the values that are `kept`. */
async function shortForm(system, { linkKeys, questions, kept }, signal) {
  const draft = new Draft("", { ...kept, "connector.class": system.class, ...linkKeys });
  await Promise.all([draft.load(signal), draft.describe()]);

  // A URL is declared as a password because it may contain one.
  const isSecret = key => draft.isPassword(key) && !system.examples?.[key];

  function enter(changes) {
    draft.change(changes);
    for (const [key, value] of Object.entries(changes)) {
      if (value === null || isSecret(key)) delete kept[key];
      else kept[key] = withoutPassword(value);
    }
  }

  const { labelled_keys: labelled, defaults } = draft.description;
  const isAsked = key => labelled.includes(key.name) || (key.required && !(key.name in defaults));
  const settingOf = key => setting(key, {
    isShort: true,
    example: system.examples?.[key.name],
    onInput: value => enter({ [key.name]: value }),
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
    settings.filter(isMain).map(one => one.element),
    questions.map(question => questionGroup(question, kept[question.key] ?? null, enter)),
    more);

  for (const name of Object.keys(kept)) offer(name);
  for (const one of settings) one.setValue(kept[one.key.name] ?? "");
  more.open = optional.some(one => one.key.name in kept);
  return { draft, settings, more, element, offer, enter, isSecret };
}

export class End {
  /** What was entered for each system, which a change of mind keeps. */
  #forms = new Map();
  #fields = h("div.fields");
  #form = null;
  #saved;

  /** The findings of the last test. */
  findings = [];

  /** `role` is `source` or `sink`, and `linkKeys` returns the keys that follow from the pipeline's name. */
  constructor({ role, title, systems, linkKeys, questions = [], life, saved }) {
    this.role = role;
    this.linkKeys = linkKeys;
    this.questions = questions;
    this.life = life;
    this.#saved = saved;

    const first = systems.find(({ title: name }) => name === saved.part(role).system) ?? systems[0];
    const option = system => h("label.option", {},
      h("input", { type: "radio", name: role, checked: system === first, onchange: () => this.#choose(system) }),
      h("strong", {}, system.title), " ", h("span.soft.small", {}, system.about));
    this.element = h("section.card", {},
      h("div.options", { role: "radiogroup", "aria-label": title }, systems.map(option)), this.#fields);
    this.#choose(first);
  }

  get draft() {
    return this.#form.draft;
  }

  /** The label and the value of each field that was filled in, apart from secrets and the rules for columns. */
  get entered() {
    const { draft, settings, isSecret } = this.#form;
    const isShown = ({ key: { name } }) => name in draft.values && !isSecret(name) && !name.startsWith("column.");
    return settings.filter(isShown).map(({ key }) => [key.display_name, withoutPassword(draft.values[key.name])]);
  }

  #choose(system) {
    this.system = system;
    this.#saved.part(this.role).system = system.title;

    if (!this.#forms.has(system)) {
      const linkKeys = { ...this.linkKeys("new"), ...system.keys };
      const kept = this.#saved.part(`${this.role}/${system.title}`);
      this.#forms.set(system, shortForm(system, { linkKeys, questions: this.questions, kept }, this.life.signal));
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

  /** Connects to its server. Returns whether nothing was found that a save would reject, or that would stop a table. */
  async test(signal) {
    this.findings = await this.draft.test({ strict: true, signal });
    return !this.findings.some(isError);
  }

  /** Removes the findings beside its fields, because any field may be the cause of one. */
  forgetFindings() {
    for (const one of this.#form?.settings ?? []) one.showFindings([], () => null);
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
      this.#form.enter(changes);
      for (const one of this.#form.settings) one.setValue(this.draft.values[one.key.name] ?? "");
      onFixed();
    });
  }
}
