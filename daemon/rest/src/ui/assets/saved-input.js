// Keeps what was entered in a view for as long as its tab is open. Its callers put no secret into it.
import { h } from "./dom.js";

const SECRET_PARAMETER = /[?&;][^=&;]*(?:password|pwd|secret|token|credential|key|sig)[^=&;]*=[^&;]*/gi;

/** A URL without its password and its secret parameters. Any other value stays as it is. */
export function withoutPassword(value) {
  if (!/:\/\/|^\s*(?:jdbc|iceberg):/.test(value)) return value;

  // Until its @ is typed, a password looks like a port.
  const plain = value.includes("@")
    ? value.replace(/(:\/\/[^:/]*):.*@/s, "$1@")
    : value.replace(/(:\/\/[^:/[]*):(?!\d+\/).*/s, "$1");

  // The next parameter takes the place of a first one.
  return plain.replace(SECRET_PARAMETER, found => found[0] === "?" ? "?" : "").replace("?&", "?").replace(/\?$/, "");
}

function load(key) {
  try {
    return JSON.parse(sessionStorage.getItem(key));
  } catch {
    return null;
  }
}

export class SavedInput {
  #key;
  #parts;
  #isEnded = false;

  constructor(view) {
    this.#key = `input:${view}`;
    const stored = load(this.#key);
    this.#parts = stored ?? {};

    const startOver = h("button.link", { type: "button", onclick: () => { this.end(); location.reload(); } }, "Start over");
    /** Says that input was restored; null if none was. */
    this.notice = stored && h("p.finding.soft", {}, "Your earlier input is restored, apart from passwords and keys. ", startOver);
  }

  /** An object for one part of the view, which changes it in place. */
  part(name) {
    this.#parts[name] ??= {};
    return this.#parts[name];
  }

  /** Restores a text box, a list or a check box, and follows its changes. `clean` removes the secrets from its value. */
  keep(name, control, clean = value => value) {
    const fields = this.part("fields");
    const isBox = control.type === "checkbox";
    if (name in fields) control[isBox ? "checked" : "value"] = fields[name];

    control.addEventListener("input", () => { fields[name] = isBox ? control.checked : clean(control.value); });
  }

  /** Saves after each change in a form. */
  follow(form) {
    for (const type of ["input", "change"]) form.addEventListener(type, () => this.save());
  }

  save() {
    try {
      if (!this.#isEnded) sessionStorage.setItem(this.#key, JSON.stringify(this.#parts));
    } catch {
      // An older state must not return in place of this one, because it may hide fewer columns.
      this.end();
    }
  }

  /** Forgets the input for good. */
  end() {
    this.#isEnded = true;
    try {
      sessionStorage.removeItem(this.#key);
    } catch {
      // A browser without storage has nothing to forget.
    }
  }
}
