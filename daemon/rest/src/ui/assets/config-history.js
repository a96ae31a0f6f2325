// A connector's earlier configurations, and rolling back to one.
import { ask, fill, h, time, toast } from "./dom.js";
import { get, getVersioned, sendIfUnchanged } from "./api.js";
import { configChanges, diffLines, revealLines } from "./diff.js";

/** `keys` are all that differ. Those whose values look the same are secrets. */
function changes(before, after, keys) {
  const visible = configChanges(before, after);
  const secrets = keys.filter(key => !visible.some(({ name }) => name === key));

  const lines = [...diffLines(visible), ...secrets.map(key => h("div", {}, h("ins", {}, `${key} has another value, which is hidden`)))];
  return h("div.changes", {}, lines.length ? lines : h("span.soft", {}, "No difference."));
}

export async function configHistory(place, { at, name, own, life }) {
  async function load(signal) {
    // It is read first, so that a rollback cannot replace a newer version than the list shows.
    const { version: revision } = await getVersioned(`${at}/config`, signal);
    return { revision, ...await get(`/v1${at}/history`, signal) };
  }

  function draw({ revision, versions }) {
    const current = versions.at(-1);

    async function rollBack({ version, config, differs, reveals }) {
      const content = [
        h("p", {}, "Its tasks restart with these changes. Offsets are not rolled back."),
        changes(current.config, config, differs),
        ...revealLines(reveals),
      ];
      const send = () => sendIfUnchanged("POST", `/v1${at}/rollback`, { version }, revision);
      if (!await ask(`Roll ${name} back to version ${version}?`, content, "Roll back", send)) return;

      toast(`Rolled back: ${name}`);
      location.hash = own;
    }

    const action = entry => entry.differs.length
      ? h("button.admin", { type: "button", onclick: () => rollBack(entry) }, "Roll back…")
      : h("span.tag", {}, entry === current ? "current" : "same as current");
    const card = (entry, index) => h("section.card.gap", {},
      h("header", {}, h("h2", {}, `Version ${entry.version}`), h("span.soft.grow", {}, time(entry.timestamp)), action(entry)),
      h("div.pad", {}, changes(versions[index - 1]?.config ?? {}, entry.config, entry.changed)));
    fill(place, versions.map(card).reverse(), h("p.soft.gap", {}, "Up to 10 earlier versions are kept."));
  }

  await life.follow(load, draw);
}
