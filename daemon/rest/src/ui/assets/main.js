// Addresses to views. An address is "#/view/name?parameters"; each opens its view again.
import { fill, h } from "./dom.js";
import { get, isAdmin } from "./api.js";
import { turnPage } from "./advice.js";
import { Life } from "./live.js";
import { showFailure, showInterruption } from "./outage.js";

const views = {
  connectors: () => import("./connectors.js"),
  connector: () => import("./connector.js"),
  new: () => import("./new-connector.js"),
  "new-pipeline": () => import("./wizard.js"),
  pipelines: () => import("./pipelines.js"),
  "new-mirror": () => import("./new-mirror.js"),
  pipeline: () => import("./pipeline.js"),
  "add-target": () => import("./add-target.js"),
  flow: () => import("./flow.js"),
  topics: () => import("./topics.js"),
  topic: () => import("./topic.js"),
  "dead-letters": () => import("./letters.js"),
  groups: () => import("./groups.js"),
  group: () => import("./group.js"),
  schemas: () => import("./schemas.js"),
  cluster: () => import("./cluster.js"),
  users: () => import("./users.js"),
};
const sections = { connectors: "pipelines", connector: "pipelines", new: "pipelines", pipeline: "pipelines", "new-pipeline": "pipelines",
  "new-mirror": "pipelines", "add-target": "pipelines", topic: "topics", group: "groups" };
const main = document.getElementById("main");
let life = new Life();
/** The views that create something. They need the role admin, and have input instead of facts. */
const FORMS = ["new", "new-pipeline", "new-mirror", "add-target"];
/** A node that takes longer for its cheapest route counts as gone. */
const SESSION_TIMEOUT_MS = 10000;

/** Every view polls this, so it also notices a node that hangs, and a changed password. */
async function checkSession() {
  const { role, user } = await get("/v1/role", AbortSignal.timeout(SESSION_TIMEOUT_MS));
  document.documentElement.dataset.role = role;
  if (user) fill(document.getElementById("user"), "Signed in as ", h("strong", {}, user), ` (${role})`);
}

// If the role is unknown, every action is offered and the server decides.
const role = checkSession().catch(() => { document.documentElement.dataset.role = "admin"; });

/** A part of an address; one that was typed with a bare % is taken as it is. */
function decoded(part) {
  try { return decodeURIComponent(part); } catch { return part; }
}

/** The view and the parts that an address means. Bookmarks and `levada mirror` use other names for some. */
function resolved(view, parts) {
  if (view === "pipeline" && !parts[0]) return ["flow"];
  if (["mirror", "started"].includes(view)) return ["pipeline", `${parts[0]}-source`];
  return Object.hasOwn(views, view) ? [view, ...parts] : ["pipelines"];
}

/** The parts of an address. */
function parse(hash) {
  const [way, parameters] = hash.replace(/^#\/?/, "").split("?");
  const [first = "", ...others] = way.split("/").map(decoded);
  const [view, ...parts] = resolved(first, others);
  return { view, parts, parameters: new URLSearchParams(parameters) };
}

async function open() {
  const { view, parts, parameters } = parse(location.hash);
  life.end();
  for (const dialog of document.querySelectorAll("dialog[open]")) dialog.close();
  turnPage();
  showInterruption();
  const isForm = FORMS.includes(view);
  const own = life = new Life({
    failed(error) {
      own.end();
      showFailure(error);
    },
    interrupted: error => showInterruption(error, isForm),
  });
  own.watch(checkSession, 5000, { hasLooked: true });
  const section = sections[view] || view;
  for (const link of document.querySelectorAll("nav[aria-label='Views'] a")) {
    if (link.hash === `#/${section}`) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  try {
    const { show } = await views[view]();
    await role;
    if (own.isOver) return;
    if (isForm && !isAdmin()) throw Object.assign(new Error("Creating a pipeline or a connector needs the role admin."), { status: 403 });
    const title = await show({ main, life: own, parts, parameters });
    if (!own.isOver) document.title = `${title} · Levada`;
  } catch (error) {
    own.failed(error);
  }
}

let before = "";
window.addEventListener("hashchange", () => {
  open();
  // Another view begins at its top, and screen readers begin there too.
  const way = location.hash.split("?")[0];
  if (way !== before) { window.scrollTo(0, 0); main.focus({ preventScroll: true }); }
  before = way;
});

const theme = document.getElementById("theme");
const themes = ["system", "light", "dark"];
function paint(name) {
  if (name === "system") delete document.documentElement.dataset.theme;
  else document.documentElement.dataset.theme = name;
  theme.setAttribute("aria-label", `Theme: ${name}. Change`);
  theme.title = `Theme: ${name}`;
}
theme.addEventListener("click", () => {
  const next = themes[(themes.indexOf(localStorage.getItem("theme") || "system") + 1) % themes.length];
  localStorage.setItem("theme", next);
  paint(next);
});
paint(localStorage.getItem("theme") || "system");
before = location.hash.split("?")[0];
open();
