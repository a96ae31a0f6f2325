// The dialog that edits a pipeline's tables, columns and passwords. It sends names; the server writes the patterns.
import { get, patch, path, sendIfUnchanged } from "./api.js";
import { ask, field, h, inputMessage, toast, withCode } from "./dom.js";
import { reviewEdit } from "./pipeline-dialogs.js";
import { tablePicker } from "./table-picker.js";

export async function editPipeline(pipeline) {
  const at = path`/v1/pipelines/${pipeline.name}`;
  const settings = await get(`${at}/settings`);
  const picker = tablePicker({ isEdit: true });
  picker.update(settings.tables);

  const passwords = settings.passwords.map(connector =>
    [connector, h("input", { type: "password", autocomplete: "new-password", placeholder: "Unchanged" })]);
  const status = inputMessage("div", { role: "status" });

  async function review() {
    const edit = {
      add_tables: picker.changedTables(true),
      remove_tables: picker.changedTables(false),
      reveal_columns: picker.changedColumns("clear"),
      mask_columns: picker.changedColumns("masked"),
      exclude_columns: picker.changedColumns("excluded"),
      passwords: Object.fromEntries(passwords.filter(([, input]) => input.value).map(([name, input]) => [name, input.value])),
    };

    const plan = await patch(at, { ...edit, dry_run: true });
    const confirm = plan.confirmations.map(({ kind }) => kind);
    return reviewEdit(plan, status, () => sendIfUnchanged("PATCH", at, { ...edit, confirm }, `"${plan.revision}"`));
  }

  const configuration = name => h("a", { href: path`#/connector/${name}/config` }, name);
  const connectors = [pipeline.source, ...pipeline.sinks].filter(Boolean);
  const content = [
    settings.tables_error && h("p.finding.warning", {}, withCode(`The tables cannot be listed: ${settings.tables_error}`)),
    picker.element,
    passwords.map(([connector, input]) => field(`New password of ${connector}`, input)),
    h("p.soft.small", {}, "Other keys are in the configuration of ", connectors.map(({ name }, index) => [index > 0 && ", ", configuration(name)]), "."),
    status,
  ];
  if (await ask(`Edit pipeline ${pipeline.name}`, content, "Review…", review)) toast(`Changed: ${pipeline.name}`);
}
