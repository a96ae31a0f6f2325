// Dead letter records by error, and resending them.
import { ask, count, counted, field, fill, h, short, table, time, toast } from "./dom.js";
import { get, path, post, query, remove } from "./api.js";
import { OVERWRITE, editLetter } from "./letter-edit.js";
import { MAX_CHARS, headers, line, opening, whole } from "./records.js";

/** Without the headers, a record names neither its error nor its topic. */
export const QUEUE_KEYS = "errors.tolerance=all, errors.deadletterqueue.topic.name and errors.deadletterqueue.context.headers.enable=true";

/** All queues. */
export async function show({ main, life }) {
  const body = h("tbody");
  fill(main, h("div.head", {}, h("div.grow", {}, h("h1", {}, "Dead letters"), h("p.lead", {}, "Records that sinks could not handle, with the cause, ready to be fixed and resent."))),
    h("section.card", {}, table("Dead letter queues", [["Connector"], ["Topic"], ["Records", "num"], ["Not resent", "num"], ["Most frequent error"]], body)));
  life.watch(async signal => {
    const queues = (await get("/v1/connectors", signal)).filter(item => item.dead_letters);
    const told = await Promise.all(queues.slice(0, 100).map(item => get(`/v1${path`/connectors/${item.name}/dead-letters`}?limit=1`, signal)));
    fill(body, told.length ? told.map((page, at) => h("tr", {}, h("td.name", {}, h("a", { href: `#/connector/${encodeURIComponent(page.connector)}/letters` }, page.connector)),
      h("td", {}, h("a", { href: `#/topic/${encodeURIComponent(page.topic)}` }, page.topic)), h("td.num", {}, count(page.records)),
      h("td.num", {}, count(queues[at].unsent_dead_letters)), h("td.cause", {}, h("span", {}, page.errors[0]?.message || page.errors[0]?.exception || ""))))
      : h("tr", {}, h("td.empty", { colspan: "5" }, `No connector has a dead letter queue. To give a sink one, set ${QUEUE_KEYS}.`)));
  }, 15000);
  return "Dead letters";
}

const STAGES = {
  KEY_CONVERTER: "key converter", VALUE_CONVERTER: "value converter", HEADER_CONVERTER: "header converter",
  TRANSFORMATION: "transform", TASK_PUT: "sink",
};
const simple = name => (name || "unknown error").split(".").at(-1);

/** The queue of one connector. */
export async function letters(place, { at, life, parameters, own }) {
  const base = `/v1${at}/dead-letters`;
  let error = parameters.get("error") || "", before = null, page = null, hasOlder = false, listed = null;
  const errors = h("tbody"), body = h("tbody"), title = h("h2", {}, "Dead letter records"), note = h("span.soft");
  const older = h("button", { type: "button" }, "Load older"), end = h("div.pad.row", {}, older), progress = h("div");
  const open = h("input", { type: "checkbox", checked: true });
  const again = h("button.main.admin", { type: "button", hidden: true }, "Resend…");
  fill(place, progress,
    h("section.card", {}, h("header", {}, h("h2", {}, "Errors"), note), table("Errors", [["Error"], ["Stage"], ["Records", "num"], ["Resent", "num"], ["Last record"]], errors)),
    h("section.card.gap", {}, h("header", {}, title, h("span.grow"), h("label", {}, open, " Hide resent"), again),
      table("Dead letter records", [["Time"], ["Origin"], ["Key"], ["Value"], ["Error"]], body), end));

  async function load(more = false) {
    page = await get(query(base, { error, max_chars: MAX_CHARS, before: more ? before : null, sent: open.checked ? "false" : null }), life.signal);
    before = page.before;
    hasOlder = more;
    if (!more) {
      fill(note, `${count(page.records)} in topic ${page.topic}${page.looked_at < page.records ? `; the counts cover the newest ${count(page.looked_at)}` : ""}`);
      fill(errors, page.errors.length ? page.errors.map(errorRow) : h("tr", {}, h("td.empty", { colspan: "5" }, "The queue is empty.")));
    }
    fill(title, error ? "Records with this error" : "Dead letter records");
    const rows = page.letters.map(letterRow), places = JSON.stringify(page.letters.map(letter => [letter.partition, letter.offset, letter.sent]));
    if (more) body.append(...rows);
    else if (places !== listed) fill(body, rows.length ? rows : h("tr", {}, h("td.empty", { colspan: "5" }, "No records.")));
    listed = more ? null : places;
    end.hidden = !before;
    again.hidden = !page.records || (page.looked_at >= page.records && page.errors.every(group => group.sent === group.records));
  }

  function errorRow(group) {
    const chosen = group.id === error;
    const choose = h("button", { type: "button", "aria-pressed": String(chosen), onclick: () => {
      error = chosen ? "" : group.id;
      history.replaceState(null, "", `${own}/letters${error ? `?error=${error}` : ""}`);
      load().catch(life.failed);
    } }, chosen ? "Show all" : "Filter");
    return h("tr", {}, h("td.cause", {}, h("span", { title: group.message }, h("strong", {}, simple(group.exception)), " ", group.message)),
      h("td.soft", {}, STAGES[group.stage] || group.stage || ""), h("td.num", {}, count(group.records)), h("td.num", {}, count(group.sent)),
      h("td.time", {}, h("div.row", {}, time(group.last), choose)));
  }

  async function edit(letter) {
    if (await editLetter(`${base}/resend`, page.connector, letter)) load().catch(life.failed);
  }

  function letterRow(letter) {
    const { origin } = letter;
    const button = h("button.row-open", { type: "button" }, time(letter.timestamp));
    const cells = { button, list: [h("td.time", {}, button), h("td.near", {}, origin ? `${origin.topic}-${origin.partition} @ ${count(origin.offset)}` : h("span.soft", {}, "unknown")),
      h("td.cut.key", {}, line(letter.key)), h("td.cut", {}, line(letter.value)), h("td.cause", {}, letter.sent && h("span.tag", {}, "resent"), h("span", {}, letter.message))] };
    return opening(cells, `Record ${letter.partition}/${letter.offset}`, () => h("div.detail", {}, letter.trace && h("pre.sunk", { tabindex: "0" }, letter.trace),
      whole("Value", letter.value), whole("Key", letter.key), headers(letter.headers),
      !letter.sent && h("div.row", {}, h("button.admin", { type: "button", onclick: () => edit(letter).catch(failed => toast(failed.message, true)) }, "Edit and resend…"))));
  }

  again.addEventListener("click", async () => {
    const request = error ? { error } : { all: true };
    const rate = h("input", { type: "number", min: "1", placeholder: "no limit" }), topic = h("input", { type: "text", placeholder: "original topic" });
    const told = h("p", { role: "status" }, "Counting records…");
    const overwrite = h("input", { type: "checkbox" });
    const look = async () => {
      const dry = await post(`${base}/resend`, { ...request, include_superseded: overwrite.checked, dry_run: true, topic: topic.value || undefined });
      const to = Object.entries(dry.topics).map(([name, records]) => `${count(records)} to ${name}`).join(", ");
      fill(told, dry.sent ? `${counted(dry.sent, "record")} would be resent: ${to}.` : "Nothing would be resent.",
        dry.already_sent > 0 && ` ${count(dry.already_sent)} ${dry.already_sent === 1 ? "was already resent and is" : "were already resent and are"} skipped.`,
        dry.superseded > 0 && ` ${counted(dry.superseded, "record")} would be skipped, because a later record has the same key or may have expired.`,
        dry.without_origin > 0 && ` ${count(dry.without_origin)} have no original topic; enter a topic for them.`);
    };
    for (const control of [topic, overwrite]) control.addEventListener("change", () => look().catch(failed => fill(told, failed.message)));
    look().catch(failed => fill(told, failed.message));
    const done = await ask(error ? "Resend the records with this error" : "Resend all records",
      [told, h("p.soft", {}, "Fix the cause first, or they fail again. Every consumer of the topic receives the records again."), h("div.row", {}, field("Records per second", rate), field("Topic", topic)),
        h("label", {}, overwrite, OVERWRITE)],
      "Resend", async () => {
        const sent = await post(`${base}/resend`, { ...request, include_superseded: overwrite.checked, rate: Number(rate.value) || undefined, topic: topic.value || undefined });
        if (sent.state === "failed") throw new Error(sent.error);
        showProgress(sent);
      });
    if (done) await load();
  });

  function snapshotButton({ connector, table: name, rows, request }) {
    const what = `${rows === null ? "all rows" : counted(rows, "row")} of ${name}`;
    const start = () => ask("Start an incremental snapshot", h("p", {}, `${connector} reads ${what} again and sends their current state.`), "Start",
      () => post(`/v1${path`/connectors/${connector}/snapshot`}`, request));
    return h("button.admin", { type: "button", onclick: start }, `Read ${what} again…`);
  }

  function showProgress(sent) {
    const running = sent.state === "running";
    const stop = h("button.admin", { type: "button", onclick: async () => showProgress(await remove(`${base}/resend`)) }, "Stop");
    fill(progress, h("section.trouble.note", { role: "status", "aria-label": "Resend" }, h("strong", {}, running ? "Resending: " : `Resent (${sent.state}): `),
      counted(sent.sent, "record", short), sent.already_sent > 0 && `, ${short(sent.already_sent)} ${sent.already_sent === 1 ? "was" : "were"} already resent`,
      sent.superseded > 0 && `, ${short(sent.superseded)} skipped as superseded`, sent.error && `; ${sent.error}`, running && h("div.row", {}, stop),
      sent.snapshots.length > 0 && h("div.row", {}, sent.snapshots.map(snapshotButton))));
    return running;
  }

  older.addEventListener("click", () => load(true).catch(life.failed));
  open.addEventListener("change", () => load().catch(life.failed));
  await load();
  let ran = false, unsent;
  return async (now, signal) => {
    // The list waits while the user reads a record or older pages.
    if (now.unsent_dead_letters !== unsent && !hasOlder && !body.querySelector(".open")) {
      await load();
      unsent = now.unsent_dead_letters;
    }
    const sent = await get(`${base}/resend`, signal).catch(failed => { if (failed.status === 404) return null; throw failed; });
    if (!sent) return;
    const runs = showProgress(sent);
    if (ran && !runs) await load();
    ran = runs;
  };
}
