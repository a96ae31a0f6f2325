// Dialogs that change the schema registry. Each resolves to whether it changed something, unless it says otherwise.
import { ask, choice, field, fill, h, inputMessage, pretty, state, toast } from "./dom.js";
import { path, post, put, remove } from "./api.js";

const TYPES = [["AVRO", "Avro"], ["JSON", "JSON Schema"], ["PROTOBUF", "Protobuf"]];
const LEVELS = ["BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"];

/** Registers a schema under a new subject, or one that starts as the version `from`. Resolves to the subject, or to `false`. */
export async function register(from) {
  const subject = h("input", { type: "text", required: true, placeholder: "orders-value", value: from?.subject });
  const type = choice(TYPES, from?.schemaType ?? "AVRO"), text = h("textarea", { rows: "14", required: true, spellcheck: "false" });
  text.value = from ? pretty(from.schema) : "";
  const body = () => ({ schema: text.value, schemaType: type.value, references: from?.references });
  const verdict = inputMessage("div", { role: "status" });
  async function check() {
    try {
      const { is_compatible, messages = [] } = await post(`${path`/registry/compatibility/subjects/${from.subject}/versions`}?verbose=true`, body());
      fill(verdict, is_compatible ? state("Compatible", "good") : [state("Incompatible", "bad"), h("p.finding.error", {}, messages.join("\n"))]);
    } catch (error) {
      fill(verdict, h("p.finding.error", {}, error.message));
    }
  }
  const name = () => from?.subject ?? subject.value.trim();
  const done = await ask(from ? `New version of ${from.subject}` : "Register a schema", [h("div.row", {}, !from && field("Subject", subject), field("Type", type)), field("Definition", text),
    from && h("div.row", {}, h("button", { type: "button", onclick: check }, "Check compatibility")), verdict], "Register", async () => {
    const { id } = await post(path`/registry/subjects/${name()}/versions`, body());
    toast(`Registered with id ${id}`);
  });
  return done && name();
}

export function setCompatibility(subject, current) {
  const level = choice(LEVELS.map(name => [name, name]), current);
  return ask(`Compatibility of ${subject}`, [h("p.soft", {}, "BACKWARD: the new schema reads old records. FORWARD: the old schema reads new records. FULL: both. ",
    "TRANSITIVE checks all earlier versions, not only the latest."), field("Level", level)], "Save", () => put(path`/registry/config/${subject}`, { compatibility: level.value }));
}

const confirmDeletion = (title, at) => ask(title, h("p", {}, "This is a soft delete: existing records can still be read by their schema id."), "Delete", () => remove(at), { danger: true });

export const deleteVersion = (subject, version) => confirmDeletion(`Delete version ${version} of ${subject}?`, path`/registry/subjects/${subject}/versions/${version}`);
export const deleteSubject = subject => confirmDeletion(`Delete ${subject} with all its versions?`, path`/registry/subjects/${subject}`);
