// Users and ACLs. Only the role admin may see them.
import { fill, h, state, table } from "./dom.js";
import { get } from "./api.js";
import { createAcl, deleteAcl, describe, words } from "./acls.js";

export async function show({ main, life }) {
  const refresh = await life.follow(signal => get("/v1/users", signal), now => draw(main, now, () => refresh()), 10000);
  return "Users and ACLs";
}

function draw(main, { kafka_users, acls, rest_users }, refresh) {
  const change = dialog => async () => { if (await dialog()) refresh(); };
  const aclRow = acl => [...aclCells(acl), h("button.danger", { type: "button", "aria-label": `Delete: ${describe(acl)}`, onclick: change(() => deleteAcl(acl)) }, "Delete")];
  fill(main, h("div.head", {}, h("div.grow", {}, h("h1", {}, "Users and ACLs"), h("p.lead", {}, "Manage users with ", h("code", {}, "levada users"), ".")),
    acls && h("button", { type: "button", onclick: change(createAcl) }, "New ACL…")),
    h("div.cards", {},
      card("Kafka users", ["Name", "Mechanisms"], kafka_users.map(user => [user.name, user.mechanisms.join(", ")]), "No user has a SCRAM password."),
      card("REST users of this node", ["Name", "Role"], rest_users?.map(user => [user.name, user.role]),
        "Authentication is off, because rest.users.file is not set: everyone who reaches this address is an admin.")),
    card("ACLs", ["Principal", "Permission", "Operation", "Resource", "Name", "Pattern", "Host", "Actions"], acls?.map(aclRow),
      acls ? "There are no ACLs." : "Authorization is off, because authorizer.class.name is not set: every Kafka client may do everything."),
    acls && h("p.soft.gap", {}, "A deny overrides any allow. The users in super.users need no ACL."));
}

const aclCells = acl => [acl.principal, acl.permission === "ALLOW" ? state("Allow", "good") : state("Deny", "bad"),
  words(acl.operation), words(acl.resource_type), acl.resource_name, words(acl.pattern_type), acl.host];

/** A table under a heading, or the text `empty` where there are no rows. */
function card(title, columns, rows, empty) {
  const row = ([name, ...cells]) => h("tr", {}, h("td.name", {}, name), cells.map(cell => h("td", {}, cell)));
  return h("section.card", {}, h("header", {}, h("h2", {}, title)),
    rows?.length ? table(title, columns.map(name => [name]), h("tbody", {}, rows.map(row))) : h("p.empty", {}, empty));
}
