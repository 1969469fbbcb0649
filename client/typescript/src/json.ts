// JSON for what `JSON.stringify` rejects or drops, and for what `JSON.parse` rounds.
import { crypto, util } from "./builtins";

/** Starts a string that stands for an integer. Node.js 20 has neither `JSON.rawJSON` nor a reviver's source text. */
const MARK = crypto.randomUUID();
const MARKED = new RegExp(`"${MARK}(-?\\d+)"`, "g");
/** What `JSON.stringify` makes of a `Map`, a `Set` or a `Uint8Array`. */
const COLLECTION = /\{(?:\}|"0":)/;
/** A number keeps every integer with fewer digits. */
const LONG_INTEGER = /(?:^|[\s:,[])-?\d{16}/;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

function replace(_: string, value: unknown): unknown {
  if (typeof value === "bigint") return `${MARK}${value}`;
  if (util.types.isSet(value) || util.types.isUint8Array(value)) return [...value];
  if (!util.types.isMap(value)) return value;

  const entries = [...(value as Map<PropertyKey, unknown>)];
  if (entries.some(([key]) => typeof key === "object"))
    throw new TypeError("a Map has an object as a key: use strings or numbers");
  return Object.fromEntries(entries);
}

/** Writes a `bigint` as an integer, a `Map` as an object, and a `Set` or a `Uint8Array` as an array. */
export function stringify(value: unknown): string {
  // A replacer is slow, so only the values that may need it get one.
  try {
    const text = JSON.stringify(value);
    if (!COLLECTION.test(text)) return text;
  } catch {
    // Unless a bigint is the cause, the second attempt fails too.
  }
  return JSON.stringify(value, replace).replace(MARKED, "$1");
}

/** Reads an integer as a `bigint` if a number would change its digits. So each number of JavaScript stays a number. */
export function parse(text: string): unknown {
  const rounded: unknown = JSON.parse(text);
  if (!LONG_INTEGER.test(text)) return rounded;

  const marked = text.replace(STRING_OR_NUMBER, (token) =>
    /^-?\d{16,}$/.test(token) && String(Number(token)) !== token ? `"${MARK}${token}"` : token,
  );
  return JSON.parse(marked, (_, value: unknown) =>
    typeof value === "string" && value.startsWith(MARK) ? BigInt(value.slice(MARK.length)) : value,
  );
}

const TO_JSON: PropertyDescriptor = {
  configurable: true,
  writable: true,
  value(this: object): unknown {
    return JSON.parse(
      JSON.stringify({ ...this }, (_, value: unknown) => (typeof value === "bigint" ? String(value) : value)),
    );
  },
};

/**
 * Lets `JSON.stringify` write the bigints of a result, or of a prototype's instances, as decimal strings, like the HTTP
 * API. The method is not enumerable, so the result still equals a literal.
 */
export function loggable<T extends object>(result: T): T {
  return Object.defineProperty(result, "toJSON", TO_JSON);
}
