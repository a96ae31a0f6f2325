// Snapshots of a CDC source: starting one, and its progress.
import { ask, choice, count, field, fill, h, say, toast } from "./dom.js";
import { path, post } from "./api.js";

const SNAPSHOTS = ["snapshot", "incremental_snapshot", "paused_incremental_snapshot"];

function duration(ms) {
  const seconds = Math.ceil(ms / 1000), minutes = Math.round(seconds / 60);
  return seconds < 90 ? `${seconds} s` : minutes < 90 ? `${minutes} min` : `${Math.floor(minutes / 60)} h ${minutes % 60} min`;
}

/** "Snapshot: 42 %, about 3 min left". */
export function progressText({ phase, percent, eta_ms }) {
  const figures = [percent !== null && `${Math.floor(percent)} %`, eta_ms !== null && `about ${duration(eta_ms)} left`].filter(Boolean);
  return phase[0].toUpperCase() + phase.slice(1) + (figures.length ? `: ${figures.join(", ")}` : "");
}

/** Without a percentage, the bar shows only that something is running. */
export function setBar(bar, percent) {
  if (percent === null) bar.removeAttribute("value");
  else bar.value = percent;
}

/** Asks which tables to read. Resolves to whether a snapshot was requested. */
export function startSnapshot(name) {
  const tables = h("textarea", { rows: "3", spellcheck: "false", required: true, placeholder: "public.orders" });
  const type = choice([["incremental", "Incremental: changes keep streaming"], ["blocking", "Blocking: faster, but changes wait"]], "incremental");
  const filter = h("input", { type: "text", spellcheck: "false", placeholder: "id > 1000" });
  return ask(`Start a snapshot of ${name}`, [h("p.soft", {}, "The current rows are read again and sent to their topics."),
    field("Tables, one per line, as schema.table or a regular expression", tables), field("Type", type), field("SQL condition (optional)", filter)], "Start", async () => {
    const names = tables.value.split("\n").map(line => line.trim()).filter(Boolean);
    const conditions = filter.value.trim() ? names.map(table => ({ "data-collection": table, filter: filter.value })) : undefined;
    await post(path`/v1/connectors/${name}/snapshot`, { "data-collections": names, type: type.value, "additional-conditions": conditions });
    toast("Snapshot requested");
  });
}

const part = ({ done, total }, noun) => total === null ? `${count(done)} ${noun}` : `${count(done)} of ${noun === "rows" ? "about " : ""}${count(total)} ${noun}`;

/** A card that is visible while a snapshot runs. `update` takes the tasks of the connector's `/progress`. */
export function snapshotCard(name, refresh) {
  const title = h("h2"), bar = h("progress", { max: "100", "aria-label": "Snapshot progress" }), about = h("p.soft.small");
  const button = (action, text) => h("button.operate", { type: "button", onclick: () =>
    post(path`/v1/connectors/${name}/snapshot/${action}`).then(refresh, error => toast(error.message, true)) }, text);
  const pause = button("pause", "Pause snapshot"), resume = button("resume", "Resume snapshot"), stop = button("stop", "Stop snapshot");
  const element = h("section.card.snapshot", { hidden: true, "aria-label": "Snapshot" }, h("header", {}, title, h("span.grow"), pause, resume, stop), h("div.pad.detail", {}, bar, about));
  return { element, update(tasks) {
    const { activity, progress } = tasks.find(task => SNAPSHOTS.includes(task.activity)) ?? {};
    element.hidden = !progress;
    if (!progress) return;
    const isIncremental = activity !== "snapshot";
    const isPaused = activity === "paused_incremental_snapshot";
    pause.hidden = !isIncremental || isPaused;
    resume.hidden = !isPaused;
    stop.hidden = !isIncremental;
    say(title, progressText(progress));
    setBar(bar, progress.percent);
    const reading = progress.items.filter(item => !item.finished).map(item => item.name).join(", ");
    fill(about, [progress.rows && part(progress.rows, "rows"), progress.tables && part(progress.tables, "tables"), reading && `reading ${reading}`].filter(Boolean).join(" · "));
  } };
}
