// The list of connectors, unhealthy first.
import { ago, count, counted, fill, h, rate, rows, say, short, table } from "./dom.js";
import { get } from "./api.js";
import { ORDER, actionButtons, badge, isUnhealthy, kind, words } from "./health.js";
import { firstRisk } from "./problems.js";
import { progressText } from "./snapshot.js";
import { jobCards } from "./wizard-jobs.js";

/** Rows that are shown before somebody asks for more. */
const FIRST = 200;

export function show({ main, life, parameters }) {
  let all = [], most = FIRST, wanted = parameters.get("health") || "", text = parameters.get("find") || "";
  const chosen = new Set();
  const verdict = h("h1", {}, "Connectors"), lead = h("p.lead", {}, "…");
  const chips = h("div.row", { role: "group", "aria-label": "Filter by health" });
  const find = h("input", { type: "search", placeholder: "Find by name or cause", "aria-label": "Find by name or cause", value: text });
  const body = h("tbody");
  const pickAll = h("input.operate", { type: "checkbox", "aria-label": "Select all shown" });
  const columns = [["", "pick"], ["Name"], ["Health"], ["Details"], ["Records/s", "num"], ["Lag", "num"], ["Tasks", "num"]];
  const list = table("Connectors", columns, body);
  list.querySelector("th.pick").replaceWith(h("td.pick", {}, pickAll));
  const more = h("p.empty", { hidden: true }), chosenText = h("span.soft", {});
  const buttons = actionButtons(() => refresh());
  const bar = h("div.row", { role: "group", "aria-label": "Actions on the selection" }, chosenText, buttons.elements);
  const card = h("section.card", {}, h("header", {}, find, chips, h("span.grow"), bar), list, more);
  const jobs = h("div.admin", { hidden: true }, jobCards());
  fill(main,
    h("div.head", {}, h("div.grow", {}, verdict, lead), h("a.button.admin", { href: "#/new" }, "New connector"),
      h("a.button.main.admin", { href: "#/new-pipeline" }, "New pipeline")),
    jobs, card);

  function remember() {
    const given = new URLSearchParams(Object.entries({ health: wanted, find: text }).filter(([, value]) => value));
    history.replaceState(null, "", `#/connectors${given.size ? `?${given}` : ""}`);
  }

  function make(item) {
    const { name } = item;
    const pick = h("input.operate", { type: "checkbox", "aria-label": `Select ${name}`, checked: chosen.has(name),
      onchange: () => { pick.checked ? chosen.add(name) : chosen.delete(name); showChosen(); } });
    const shown = h("span"), since = h("span.soft.small"), health = h("td.near", {}, shown, " ", since), cause = h("span"), per = h("td.num"), lag = h("td.num"), tasks = h("td.num");
    const element = h("tr", {}, h("td.pick", {}, pick), h("td.name", {}, h("a", { href: `#/connector/${encodeURIComponent(name)}` }, name)),
      health, h("td.cause", {}, cause), per, lag, tasks);
    let before = "";
    return { element, pick, update(now) {
      pick.checked = chosen.has(name);
      if (before !== now.health) fill(shown, badge(before = now.health));
      say(since, now.since && isUnhealthy(now.health) ? ago(now.since) : "");
      say(cause, now.causes[0] || firstRisk(now)?.diagnostic.message || (now.progress && progressText(now.progress)) || (now.unsent_dead_letters ? `${counted(now.unsent_dead_letters, "dead letter record")} not resent` : now.findings[0]) || "");
      say(per, rate(now.records_per_second));
      say(lag, now.type === "sink" ? short(now.lag) : "");
      say(tasks, count(now.tasks));
    } };
  }

  function showChosen() {
    bar.hidden = !chosen.size;
    say(chosenText, `${count(chosen.size)} selected`);
    buttons.update(all.filter(item => chosen.has(item.name)));
  }

  function draw() {
    const unhealthy = all.filter(item => isUnhealthy(item.health) || firstRisk(item));
    const moving = all.reduce((sum, item) => sum + (item.records_per_second || 0), 0);
    say(verdict, !all.length ? "No connectors yet" : unhealthy.length ? `${count(unhealthy.length)} of ${count(all.length)} connectors ${unhealthy.length === 1 ? "needs" : "need"} attention`
      : all.some(item => item.health !== "HEALTHY") ? "No connector needs attention" : all.length === 1 ? "The connector is healthy" : `All ${count(all.length)} connectors are healthy`);
    say(lead, all.length ? `${counted(moving, "record", rate)} per second` : "Connectors move data between topics and databases, object storage, HTTP or files.");
    const counts = new Map(ORDER.map(name => [name, 0]));
    for (const item of all) counts.set(item.health, counts.get(item.health) + 1);
    fill(chips, [...counts].filter(([name, number]) => number || name === wanted).map(([name, number]) =>
      h("button", { type: "button", "aria-pressed": String(name === wanted), "data-health": name,
        onclick: () => { wanted = wanted === name ? "" : name; most = FIRST; remember(); draw(); chips.querySelector(`[data-health=${name}]`)?.focus(); } },
      h(`span.state.${kind(name) || "idle"}`, {}, words(name)), count(number))));
    const lower = text.toLowerCase();
    const shown = all.filter(item => (!wanted || item.health === wanted)
      && (!lower || item.name.toLowerCase().includes(lower) || item.causes.some(cause => cause.toLowerCase().includes(lower))));
    shown.sort((a, b) => ORDER.indexOf(a.health) - ORDER.indexOf(b.health) || !firstRisk(a) - !firstRisk(b) || (a.name < b.name ? -1 : 1));
    rows(body, shown.slice(0, most), item => item.name, make);
    pickAll.checked = shown.length > 0 && shown.every(item => chosen.has(item.name));
    pickAll.onchange = () => {
      for (const item of shown) pickAll.checked ? chosen.add(item.name) : chosen.delete(item.name);
      draw();
    };
    more.hidden = shown.length > 0 && shown.length <= most;
    fill(more, shown.length ? h("button", { type: "button", onclick: () => { most = Infinity; draw(); } }, `Show all ${count(shown.length)}`)
      : "No connector matches.");
    card.hidden = !all.length;
    jobs.hidden = all.length > 0;
    showChosen();
  }

  find.addEventListener("input", () => { text = find.value.trim(); most = FIRST; remember(); draw(); });
  const refresh = life.watch(async signal => {
    all = await get("/v1/connectors", signal);
    const names = new Set(all.map(item => item.name));
    for (const name of chosen) if (!names.has(name)) chosen.delete(name);
    draw();
  });
  return "Connectors";
}

