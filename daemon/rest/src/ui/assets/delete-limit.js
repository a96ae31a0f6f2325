// The limit on the rows that a repair or a resynchronization may delete.
import { callText } from "./api.js";
import { field, h } from "./dom.js";

/** The limit that stands for none. JavaScript would round it to a number that the server rejects. */
const UNLIMITED = "18446744073709551615";

export const isUnlimited = maxDeletes => Number(maxDeletes) === Number(UNLIMITED);

/** Posts `body` with a limit, which is a number, a string of digits, or missing for the default. */
export async function postWithLimit(to, body, maxDeletes) {
  const limit = isUnlimited(maxDeletes) ? UNLIMITED : String(maxDeletes ?? "") && BigInt(maxDeletes);
  const members = [JSON.stringify(body).slice(1, -1), limit !== "" && `"max_deletes":${limit}`];
  return JSON.parse(await callText("POST", to, `{${members.filter(Boolean).join(",")}}`));
}

/** A field for the limit, with its `input`. */
export function limitField(maxDeletes) {
  const input = h("input", { type: "text", inputmode: "numeric", pattern: "\\d{1,20}", placeholder: "1 % of a table" });
  const set = rows => { input.value = isUnlimited(rows) ? UNLIMITED : rows ?? ""; };
  set(maxDeletes);
  return { element: field("Most rows to delete from a table", input), input, set };
}
