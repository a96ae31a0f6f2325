// JSON whose numbers keep their digits, and the differences between two documents.

/** A number as it was written: JavaScript would round decimals and integers above 2^53. */
class Digits {
  constructor(text) { this.text = text; }
  toString() { return this.text; }
}

export const isObject = value => value !== null && typeof value === "object" && !Array.isArray(value) && !(value instanceof Digits);

/** Parses JSON; `undefined` if it is not valid. */
export function parseExact(text) {
  // Every string and number becomes a string whose first character says which it was.
  const mark = token => token[0] === "\"" ? `"s${token.slice(1)}` : `"n${token}"`;
  const unmark = (key, value) => {
    if (typeof value === "string") return value[0] === "s" ? value.slice(1) : new Digits(value.slice(1));
    return isObject(value) ? Object.fromEntries(Object.entries(value).map(([name, member]) => [name.slice(1), member])) : value;
  };
  try {
    JSON.parse(text);
    return JSON.parse(text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g, mark), unmark);
  } catch {
    return undefined;
  }
}

/** Writes what `parseExact` returned, on one line. */
export function stringify(value) {
  if (value instanceof Digits) return value.text;
  if (Array.isArray(value)) return `[${value.map(stringify).join(",")}]`;
  if (isObject(value)) return `{${Object.entries(value).map(([name, member]) => `${JSON.stringify(name)}:${stringify(member)}`).join(",")}}`;
  return JSON.stringify(value);
}

/** The members of two objects as `{ name, before, after }`: JSON text, or `undefined` where an object lacks the member. */
export function compare(before, after) {
  const text = (object, name) => object && Object.hasOwn(object, name) ? stringify(object[name]) : undefined;
  const names = new Set([...Object.keys(before ?? {}), ...Object.keys(after ?? {})]);
  return [...names].map(name => ({ name, before: text(before, name), after: text(after, name) }));
}

/** As `compare`, but only the members that differ, at any depth and named by their path. */
export function differences(before, after, prefix = "") {
  return compare(before, after).filter(member => member.before !== member.after).flatMap(member => {
    const { name } = member;
    const isNested = member.before && member.after && isObject(before[name]) && isObject(after[name]);
    return isNested ? differences(before[name], after[name], `${prefix}${name}.`) : [{ ...member, name: prefix + name }];
  });
}
