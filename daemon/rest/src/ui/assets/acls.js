// Dialogs that create and delete an ACL. Each resolves to whether it did.
import { ask, choice, field, fill, h } from "./dom.js";
import { call, post } from "./api.js";

/** The operations that apply to each type of resource. */
const OPERATIONS = {
  TOPIC: ["READ", "WRITE", "CREATE", "DELETE", "ALTER", "DESCRIBE", "DESCRIBE_CONFIGS", "ALTER_CONFIGS", "ALL"],
  GROUP: ["READ", "DELETE", "DESCRIBE", "DESCRIBE_CONFIGS", "ALTER_CONFIGS", "ALL"],
  TRANSACTIONAL_ID: ["WRITE", "DESCRIBE", "ALL"],
  CLUSTER: ["DESCRIBE", "CREATE", "ALTER", "CLUSTER_ACTION", "DESCRIBE_CONFIGS", "ALTER_CONFIGS", "IDEMPOTENT_WRITE", "ALL"],
};

export const words = name => name.toLowerCase().replaceAll("_", " ");
const options = names => names.map(name => [name, words(name)]);

export const describe = acl =>
  `${words(acl.permission)} ${acl.principal} ${words(acl.operation)} on ${words(acl.resource_type)} ${acl.resource_name} (${words(acl.pattern_type)}) from host ${acl.host}`;

export function createAcl() {
  const principal = h("input", { type: "text", required: true, placeholder: "User:alice" }), host = h("input", { type: "text", required: true, value: "*" });
  const permission = choice(options(["ALLOW", "DENY"]), "ALLOW"), type = choice(options(Object.keys(OPERATIONS)), "TOPIC"), operation = h("select");
  const name = h("input", { type: "text", required: true, placeholder: "a name, a prefix or *" }), pattern = choice(options(["LITERAL", "PREFIXED"]), "LITERAL");
  const resource = h("div.row", {}, field("Resource name", name), field("Pattern", pattern));
  const adapt = () => {
    fill(operation, OPERATIONS[type.value].map(value => h("option", { value }, words(value))));
    resource.hidden = name.disabled = type.value === "CLUSTER";
  };
  type.addEventListener("change", adapt);
  adapt();
  return ask("New ACL", [h("div.row", {}, field("Principal", principal), field("Host", host)),
    h("div.row", {}, field("Permission", permission), field("Resource type", type), field("Operation", operation)), resource], "Create", () => post("/v1/acls", {
    principal: principal.value.trim(), host: host.value.trim(), permission: permission.value, operation: operation.value, resource_type: type.value,
    ...name.disabled ? { resource_name: "kafka-cluster" } : { resource_name: name.value.trim(), pattern_type: pattern.value },
  }));
}

export const deleteAcl = acl => ask("Delete this ACL?", h("p.mono", {}, describe(acl)), "Delete", () => call("DELETE", "/v1/acls", acl), { danger: true });
