// The steps of "New pipeline". Each has a `title`, its `content`, and `submit`, which returns whether the next follows.
import { callText } from "./api.js";
import { counted, fill, h, withCode } from "./dom.js";
import { isError } from "./draft.js";
import { parseExact } from "./json.js";
import { sheet } from "./sheet.js";
import { checkPipeline, createConnectors, settleAttempt } from "./wizard-create.js";
import { reviewStep } from "./wizard-review.js";
import { scriptCard } from "./wizard-script.js";
import { tablesStep } from "./wizard-tables.js";

const passed = text => h("p.finding.passed", {}, text);
const warning = text => h("p.finding.warning", {}, withCode(text));

/** Shows the errors of an end's last test, or clears them. */
function showErrors(wizard, end) {
  wizard.report(end.placeFindings(end.findings.filter(isError), () => wizard.test()));
}

/** The card in which the user enters a name, and its input. */
export function nameCard(label, help) {
  const name = h("input", { type: "text", id: "new-name", autocomplete: "off", autocapitalize: "off" });
  const card = h("section.card", {}, h("div.setting", {},
    h("div.names", {}, h("label", { for: name.id }, label, h("span.soft.plain", {}, " (required)"))), name,
    h("div.help", {}, withCode(help))));
  return [card, name];
}

function sourceStep(wizard, contents) {
  const { source } = wizard;
  const [naming, name] = nameCard("Pipeline name", "Such as `shop`. The connectors, topics and folders or tables are named after it.");
  wizard.saved.keep("name", name);

  async function submit() {
    wizard.name = name.value.trim();
    await source.join(wizard.name);
    await settleAttempt(wizard.saved);
    await checkPipeline(wizard.name, source.draft);
    return contents.load();
  }

  const about = "It creates the role, and lets it read every table. To select tables first, create the role yourself, and take the script from the next step.";
  const script = scriptCard(wizard, about, async () => {
    if (!name.value.trim()) throw new Error("Enter the pipeline's name first.");
    await source.join(name.value.trim());
    return { config: source.draft.config };
  });
  for (const card of [naming, source.element]) card.addEventListener("change", () => script.update([]));

  return { title: "Source", content: [naming, source.element, script.element], isTest: true, submit };
}

/** A preview fails if no file is valid, but the connector waits for further ones. So that is only a warning. */
async function firstRecords({ config }, signal) {
  try {
    const { records, notes } = parseExact(await callText("POST", "/v1/preview", JSON.stringify({ config }), signal));

    // The notes of an empty preview ask for sample input, which only the API takes.
    if (!records.length) return { records, warnings: ["No rows were found. Of a workbook, only one worksheet is read."] };
    return { records, warnings: [...notes, ...records.map(record => record.error).filter(Boolean)] };
  } catch (error) {
    if (error.status !== 500) throw error;
    return { records: [], warnings: [error.message] };
  }
}

function recordsStep(wizard) {
  const { source } = wizard;
  const card = h("section.card");

  async function load() {
    const isValid = await source.test(wizard.signal);
    showErrors(wizard, source);
    if (!isValid) return false;

    const { records, warnings } = await firstRecords(source.draft, wizard.signal);
    const advice = "To select other files, another worksheet or another encoding, go back and open “More options”.";

    fill(card,
      h("header", {}, h("h2", {}, "First records"), h("span.soft", {}, "Nothing has been imported or moved.")),
      warnings.length > 0 && h("div.pad.reports", {}, warnings.map(warning)),
      records.length ? sheet(records) : h("p.empty", {}, "There is no record to show. Valid files are imported as they arrive."),
      h("p.pad.soft", {}, advice));

    const success = passed(`The source can be read. Its preview has ${counted(records.length, "record")}.`);
    wizard.report(warnings.length ? warnings.map(warning) : success);
    return true;
  }

  const summarize = () => ({
    read: h("p", {}, "Each file that is there now, and each one that arrives."),
    hidden: h("p", {}, "Nothing. Every column arrives in clear."),
  });
  return { title: "Records", content: card, load, summarize, submit: () => true };
}

/** `join` gives the sink its name and its topics, or throws. */
export function targetStep(wizard, review, join) {
  const { sink } = wizard;

  async function submit() {
    await settleAttempt(wizard.saved);
    await join();

    const isValid = await sink.test(wizard.signal);
    showErrors(wizard, sink);
    if (!isValid) return false;

    await review.load();
    wizard.report(passed("The target has passed its checks."));
    return true;
  }

  return { title: "Target", content: sink.element, isTest: true, submit };
}

export function stepsOf(wizard, job) {
  const contents = job.hasTables ? tablesStep(wizard) : recordsStep(wizard);
  const { source, sink, saved } = wizard;
  const check = () => checkPipeline(wizard.name, source.draft, sink.draft);

  const review = reviewStep(wizard, {
    action: "Create pipeline",
    summarize: contents.summarize,
    create: () => createConnectors(saved, [source.draft, sink.draft], check),
  });
  const target = targetStep(wizard, review, () => sink.join(wizard.name).then(check));
  return [sourceStep(wizard, contents), contents, target, review];
}
