// JSON for what `JSON.stringify` rejects or drops, and for what `JSON.parse` rounds.
//
// A tab follows each `bigint` that a number cannot hold. Other readers skip it as white space, and this one gives the
// `bigint` back. The digits alone cannot tell: programs compute with large numbers, such as Go's nanoseconds.
import { crypto, util } from "./builtins";

/** Starts a string that stands for an integer. Node.js 20 has neither `JSON.rawJSON` nor a reviver's source text. */
const MARK = crypto.randomUUID();
const MARKED = new RegExp(`"${MARK}(-?\\d+)"`, "g");
/** What `JSON.stringify` makes of a `Map`, a `Set` or a `Uint8Array`. */
const COLLECTION = /\{(?:\}|"0":)/;
/** A number keeps every integer with fewer digits. */
const LONG_INTEGER = /(?:^|[\s:,[])-?\d{16}/;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*\t?/g;

function isUnsafe(digits: string): boolean {
  return !Number.isSafeInteger(Number(digits));
}

function replace(_: string, value: unknown): unknown {
  if (typeof value === "bigint") return `${MARK}${value}`;
  if (util.types.isSet(value) || util.types.isUint8Array(value)) return [...value];
  if (!util.types.isMap(value)) return value;

  const entries = [...(value as Map<PropertyKey, unknown>)];
  if (entries.some(([key]) => typeof key === "object"))
    throw new TypeError("a Map has an object as a key: use strings or numbers");
  return Object.fromEntries(entries);
}

/** A replacer gets the result of a `Buffer`'s `toJSON`, so this one looks at the original. */
function replacePortably(this: Record<string, unknown>, key: string, value: unknown): unknown {
  return replace(key, util.types.isUint8Array(this[key]) ? this[key] : value);
}

/** Writes a `bigint` as an integer, a `Map` as an object, and a `Set` or a `Uint8Array` as an array. */
export function stringify(value: unknown, isPortable: boolean): string {
  // A replacer is slow, so only the values that may need it get one.
  try {
    const text = JSON.stringify(value);
    if (!COLLECTION.test(text) && !(isPortable && text.includes('{"type":"Buffer"'))) return text;
  } catch {
    // Unless a bigint is the cause, the second attempt fails too.
  }

  const marked = JSON.stringify(value, isPortable ? replacePortably : replace);
  return marked.replace(MARKED, (_, digits: string) => (isUnsafe(digits) ? `${digits}\t` : digits));
}

/** Reads an unsafe integer as a `bigint` if it was written from one, or if `isPortable`. An empty text is `null`. */
export function parse(text: string, isPortable: boolean): unknown {
  const rounded: unknown = JSON.parse(text.trim() || "null");
  if (!(isPortable || text.includes("\t")) || !LONG_INTEGER.test(text)) return rounded;

  const integer = isPortable ? /^-?\d+\t?$/ : /^-?\d+\t$/;
  const marked = text.replace(STRING_OR_NUMBER, (token) =>
    integer.test(token) && isUnsafe(token) ? `"${MARK}${token.trim()}"` : token,
  );
  return JSON.parse(marked.trim(), (_, value: unknown) =>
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
