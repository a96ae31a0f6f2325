// A connector's earlier configurations, and rolling back to one.
import { ask, fill, h, time, toast } from "./dom.js";
import { get, getVersioned, sendIfUnchanged } from "./api.js";
import { configChanges, diffLines, revealLines } from "./diff.js";

const changes = (before, after) => {
  const lines = diffLines(configChanges(before, after));
  return h("div.changes", {}, lines.length ? lines : h("span.soft", {}, "No visible difference; secrets are not compared."));
};

export async function configHistory(place, { at, name, own, life }) {
  // It is read first, so that a rollback cannot replace a newer version than the list shows.
  const stored = await getVersioned(`${at}/config`, life.signal);
  const { versions } = await get(`/v1${at}/history`, life.signal);
  const current = versions.at(-1);
  async function rollBack({ version, config, reveals }) {
    const done = await ask(`Roll ${name} back to version ${version}?`, [h("p", {}, "Its tasks restart with these changes. Offsets are not rolled back."), changes(current.config, config), ...revealLines(reveals)],
      "Roll back", () => sendIfUnchanged("POST", `/v1${at}/rollback`, { version }, stored.version));
    if (done) { toast(`Rolled back: ${name}`); location.hash = own; }
  }
  const card = (entry, index) => h("section.card.gap", {},
    h("header", {}, h("h2", {}, `Version ${entry.version}`), h("span.soft.grow", {}, time(entry.timestamp)),
      entry === current ? h("span.tag", {}, "current") : h("button.admin", { type: "button", onclick: () => rollBack(entry) }, "Roll back…")),
    h("div.pad", {}, changes(versions[index - 1]?.config ?? {}, entry.config)));
  fill(place, versions.map(card).reverse(), h("p.soft.gap", {}, "Up to 10 earlier versions are kept."));
}
