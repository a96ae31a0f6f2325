// One key of the configuration form: its control, help and findings.
import { choice, fill, h } from "./dom.js";

/** Text in which `backticks` mark code. */
export const withCode = text => (text ?? "").split(/`([^`]+)`/).map((part, index) => index % 2 ? h("code", {}, part) : part);

/** Without values that differ only in case. */
const distinct = values => values.filter((value, index) => values.findIndex(other => other.toLowerCase() === value.toLowerCase()) === index);

let settings = 0;

/** `key` is a definition from the REST API. With `choices`, the control is a drop-down. */
export function setting(key, { choices, example, onInput }) {
  const id = `key-${settings++}`;
  const values = key.type === "BOOLEAN" ? ["true", "false"] : choices && distinct(choices.filter(Boolean));
  const unset = key.required ? "choose…" : key.default_value ? `default (${key.default_value})` : "not set";
  const control = values ? choice([["", unset], ...values.map(value => [value, value])], "", { id })
    : h("input", { id, type: key.type === "PASSWORD" ? "password" : "text", autocomplete: "off", spellcheck: "false", placeholder: example ?? key.default_value ?? "" });
  control.addEventListener("input", () => onInput(control));
  control.setAttribute("aria-describedby", `${id}-help ${id}-finding`);
  const finding = h("div.finding", { id: `${id}-finding` });
  const help = h("div.help", { id: `${id}-help` }, example && ["For example ", h("code", {}, example), ". "], withCode(key.documentation));
  return {
    key, control, finding,
    element: h("div.setting", {}, h("label", { for: id }, key.name, key.required && h("span.soft.plain", {}, " (required)")), control, help, finding),
    setValue(value) {
      // A stored value may be spelled differently, or be a config provider's placeholder.
      if (values && ![...control.options].some(option => option.value === value)) control.append(h("option", { value }, value));
      control.value = value;
    },
    showFindings(findings) {
      fill(finding, findings.map(({ severity, message }) => h(`p.finding.${severity}`, {}, withCode(message))));
      if (findings.some(({ severity }) => severity === "error")) control.setAttribute("aria-invalid", "true");
      else control.removeAttribute("aria-invalid");
    },
  };
}
