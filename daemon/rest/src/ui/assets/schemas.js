// The schema registry: subjects, and the versions of one.
import { choice, counted, field, fill, h, pretty, rows, say, table } from "./dom.js";
import { get, path } from "./api.js";
import { deleteSubject, deleteVersion, register, setCompatibility } from "./schema-edit.js";

export async function show({ main, life, parts: [subject] }) {
  return subject ? one(main, life, subject) : all(main, life);
}

function all(main, life) {
  const body = h("tbody"), lead = h("p.lead", {}, "…"), empty = h("p.empty", { hidden: true }, "No schemas are registered. Connectors with an AvroConverter register theirs automatically.");
  const find = h("input", { type: "search", placeholder: "Find a subject", "aria-label": "Find a subject" });
  const add = async () => {
    const subject = await register();
    if (subject) location.hash = path`#/schemas/${subject}`;
  };
  fill(main, h("div.head", {}, h("div.grow", {}, h("h1", {}, "Schemas"), lead), h("button.operate", { type: "button", onclick: add }, "Register a schema…")),
    h("section.card", {}, h("header", {}, find), table("Subjects", [["Subject"]], body), empty));
  let subjects = [];
  const draw = () => {
    const wanted = find.value.trim().toLowerCase();
    say(lead, counted(subjects.length, "subject"));
    rows(body, subjects.filter(name => name.toLowerCase().includes(wanted)).slice(0, 1000), name => name,
      name => ({ element: h("tr", {}, h("td.name", {}, h("a", { href: `#/schemas/${encodeURIComponent(name)}` }, name))), update() {} }));
    empty.hidden = subjects.length > 0;
  };
  find.addEventListener("input", draw);
  life.watch(async signal => { subjects = await get("/registry/subjects", signal); draw(); }, 15000);
  return "Schemas";
}

async function one(main, life, subject) {
  const load = signal => Promise.all([path`/registry/subjects/${subject}/versions`, `${path`/registry/config/${subject}`}?defaultToGlobal=true`].map(to => get(to, signal)));
  const refresh = await life.follow(load, ([versions, level]) => draw(main, life, subject, { versions, level, refresh: () => refresh() }), 10000);
  return subject;
}

function draw(main, life, subject, { versions, level, refresh }) {
  const at = path`/registry/subjects/${subject}/versions`;
  const chosen = Number(new URLSearchParams(location.hash.split("?")[1]).get("version"));
  const wanted = String(versions.includes(chosen) ? chosen : versions.at(-1));
  const version = choice(versions.map(number => [String(number), String(number)]).reverse(), wanted);
  const about = h("p.soft"), text = h("pre.sunk", { tabindex: "0", role: "group", "aria-label": "Schema" });
  let found = null;
  const reload = () => {
    history.replaceState(null, "", path`#/schemas/${subject}`);
    refresh();
  };
  const button = (kind, label, dialog, after = reload) => h(`button.${kind}`, { type: "button", onclick: async () => { if (await dialog()) after(); } }, label);
  const actions = h("div.row", { hidden: true }, button("operate", "New version…", () => register(found)),
    button("admin", "Compatibility…", () => setCompatibility(subject, level.compatibilityLevel)),
    button("danger.admin", "Delete subject", () => deleteSubject(subject), () => { location.hash = "#/schemas"; }));
  fill(main, h("div.head", {}, h("div.grow", {}, h("div.crumb", {}, h("a", { href: "#/schemas" }, "Schemas")), h("h1", {}, subject),
    h("p.lead", {}, `Compatibility: ${level.compatibilityLevel}`)), actions),
  h("section.card", {}, h("header", {}, field("Version", version), about, h("span.grow"),
    versions.length > 1 && button("danger.admin", "Delete version", () => deleteVersion(subject, version.value))), h("div.pad", {}, text)));
  const load = async () => {
    found = await get(`${at}/${version.value}`, life.signal);
    actions.hidden = false;
    fill(about, `id ${found.id}, ${(found.schemaType || "AVRO").toLowerCase()}`);
    fill(text, pretty(found.schema));
  };
  version.addEventListener("change", () => {
    history.replaceState(null, "", `#/schemas/${encodeURIComponent(subject)}?version=${version.value}`);
    load().catch(life.failed);
  });
  load().catch(life.failed);
}
