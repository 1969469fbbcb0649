// JSON that keeps each value or fails, where `JSON.stringify` would drop it and `JSON.parse` would round it.
//
// An integer that a number cannot hold is read as a `bigint`. Digits alone cannot tell such an ID from a large number, so
// white space follows each that this file writes: a tab after a `bigint`, and a space and a tab after a number. Other
// languages skip both.
import { crypto, util, vm } from "./builtins";

/**
 * Starts a string that stands for an integer. `JSON.rawJSON` rejects the white space after it, and a reviver's source
 * text leaves that out.
 */
const MARK = crypto.randomUUID();
const MARKED = new RegExp(`"${MARK}(-?\\d+)( ?)"`, "g");
/** From here on, `JSON.stringify` writes a number with an exponent. */
const EXPONENT_FROM = 1e21;
/** They identify any float. */
const FLOAT_DIGITS = 17;
/** The most that `toExponential` gives. */
const COMPARED_DIGITS_MAX = 101;
/** A deeper value may be circular. */
const PLAIN_DEPTH_MAX = 64;
/** V8 skips through a text only for a pattern whose repetitions are written out, which is ten times as fast. */
const LONG_DIGITS = new RegExp("[\\d.]".repeat(16));
/** An integer of 16 digits, or a decimal of 18 significant ones. A number keeps everything shorter. */
const LONG_NUMBER = new RegExp(
  `(?:^|[\\s:,[])-?(?:${"\\d".repeat(16)}|[1-9]${"[\\d.]".repeat(18)}|0\\.0*[1-9]${"\\d".repeat(17)})`,
);
const LONG_EXPONENT = /\d[eE][+-]?\d\d\d+(?:[\s,\]}]|$)/;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*(?: \t)?/g;
/** May declare a field, unlike `a.#name` and the method `#name()`. */
const PRIVATE_NAME = /(?<!\.)#[\p{ID_Continue}$]+(?![\p{ID_Continue}$]|\s*\()/gu;

/** Whether the instances of a prototype have `#private` fields. */
const privateFieldsByPrototype = new WeakMap<object, boolean>();

function isUnsafe(digits: string): boolean {
  return !Number.isSafeInteger(Number(digits));
}

function tagOf(value: object): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

/** Returns whether `JSON.stringify` alone is right for this value. */
function isPlain(value: unknown, depth: number): boolean {
  if (typeof value === "string" || typeof value === "boolean" || value === null || value === undefined) return true;
  if (typeof value === "number") return Math.abs(value) <= Number.MAX_SAFE_INTEGER;
  if (typeof value !== "object" || depth > PLAIN_DEPTH_MAX) return false;

  if (Array.isArray(value)) {
    for (const item of value) if (!isPlain(item, depth + 1)) return false;
    return value.constructor === Array || !hasPrivateFields(value);
  }
  if (value.constructor !== Object) {
    if (util.types.isDate(value)) return !Number.isNaN(value.getTime());
    if (tagOf(value) !== "Object") return false;
  }
  if ("toJSON" in value) return false;

  let isEmpty = true;
  for (const key in value) {
    if (!isPlain((value as Record<string, unknown>)[key], depth + 1)) return false;
    isEmpty = false;
  }
  return value.constructor === Object || !(hasPrivateFields(value) || (isEmpty && hasGetters(value)));
}

/** Runs nothing. */
function compiles(expression: string): boolean {
  try {
    new vm.Script(`(${expression})`);
    return true;
  } catch {
    return false;
  }
}

/**
 * No pattern can tell code from text, so the parser decides. A probe is declared before a `#name`, and used at the end of
 * the class. That compiles only if the name starts a member of this class, and has no `static` before it.
 */
function declaresPrivateFields(type: unknown): boolean {
  if (typeof type !== "function") return false;

  // A script has no `import.meta`.
  const source = Function.prototype.toString.call(type).replaceAll("import.meta", "importMeta");
  return [...source.matchAll(PRIVATE_NAME)].some(({ index }) =>
    compiles(`${source.slice(0, index)} static #$probe; ${source.slice(index, -1)}; static { this.#$probe } }`),
  );
}

/** Only a class's source shows its `#private` fields, so each class is read once. */
function hasPrivateFields(value: object): boolean {
  const prototype = Object.getPrototypeOf(value) as object | null;
  if (prototype === null) return false;

  let hasFields = privateFieldsByPrototype.get(prototype);
  if (hasFields === undefined) {
    hasFields = declaresPrivateFields(prototype.constructor) || hasPrivateFields(prototype);
    privateFieldsByPrototype.set(prototype, hasFields);
  }
  return hasFields;
}

/** A compiler may move `#private` fields to a `WeakMap`. Getters without a public field are a sign of that. */
function hasGetters(value: object): boolean {
  const prototype = Object.getPrototypeOf(value) as object | null;
  if (prototype === null || Object.getPrototypeOf(prototype) === null) return false;

  const hasGetter = Object.values(Object.getOwnPropertyDescriptors(prototype)).some((property) => "get" in property);
  return hasGetter || hasGetters(prototype);
}

function noForm(key: string, what: string, fix: string): TypeError {
  return new TypeError(`JSON has no ${what}${key && `, which "${key}" is`}: ${fix}`);
}

function privateFieldsError(key: string): TypeError {
  return noForm(key, "object with private fields", "give its class a toJSON method");
}

function replaceNumber(key: string, value: number): unknown {
  if (!Number.isFinite(value)) throw noForm(key, String(value), "use null in its place");
  const size = Math.abs(value);
  return size > Number.MAX_SAFE_INTEGER && size < EXPONENT_FROM ? `${MARK}${value} ` : value;
}

function replaceMap(map: Map<unknown, unknown>): object {
  if ([...map.keys()].some((key) => ["object", "function", "symbol"].includes(typeof key)))
    throw new TypeError("a Map has an object as a key: use strings or numbers");

  const fields = Object.fromEntries(map as Map<PropertyKey, unknown>);
  if (Object.keys(fields).length < map.size)
    throw new TypeError("a Map has two keys with the same text: use only strings or only numbers");
  return fields;
}

function replaceObject(key: string, value: object): unknown {
  if (hasPrivateFields(value)) throw privateFieldsError(key);
  if (util.types.isSet(value) || util.types.isTypedArray(value)) return [...value];
  if (util.types.isMap(value)) return replaceMap(value);
  if (util.types.isNumberObject(value)) return replaceNumber(key, Number(value));

  // Such as a promise or a regular expression, which would become `{}`.
  const tag = tagOf(value);
  const isOpaque = !["Object", "Array", "String", "Boolean"].includes(tag);
  if (tag === "Error" || (isOpaque && Object.keys(value).length === 0))
    throw noForm(key, tag, "convert it to plain data");

  if (tag === "Object" && Object.keys(value).length === 0 && hasGetters(value)) throw privateFieldsError(key);
  return value;
}

/** `value` is the result of a `toJSON`, and `holder` has the original. */
function replace(holder: Record<string, unknown>, key: string, value: unknown, isPortable: boolean): unknown {
  switch (typeof value) {
    case "bigint":
      return `${MARK}${value}`;
    case "number":
      return replaceNumber(key, value);
    case "function":
    case "symbol":
      // The method of an object is no data.
      if (typeof value === "function" && key && !Array.isArray(holder)) return value;
      throw noForm(key, typeof value, "convert it to plain data");
    case "object": {
      const original = holder[key];
      if (util.types.isDate(original) && value === null) throw noForm(key, "invalid Date", "use null in its place");
      return value && replaceObject(key, isPortable && util.types.isUint8Array(original) ? original : value);
    }
    default:
      return value;
  }
}

/** Writes a `bigint` as an integer, a `Map` as an object, and a `Set` or a typed array as an array. */
export function stringify(value: unknown, isPortable: boolean): string {
  // A replacer is slow, so only the values that may need it get one.
  if (isPlain(value, 0)) return JSON.stringify(value);

  const marked = JSON.stringify(value, function (this: Record<string, unknown>, key, item: unknown) {
    return replace(this, key, item, isPortable);
  });
  return marked.replace(MARKED, (_, digits: string, space: string) =>
    isUnsafe(digits) ? `${digits}${space}\t` : digits,
  );
}

function significantDigits(number: string): string {
  return number.replace(/e.*|\D/gi, "").replace(/^0+/, "");
}

/** Rejects a decimal that no float was printed as, because it has more digits or is out of range. */
function checkFloat(token: string): void {
  const [float, digits] = [Number(token), significantDigits(token)];
  let length = digits.length;
  while (digits[length - 1] === "0") length--;
  if (length === 0) return;

  const keepsDigits =
    length <= FLOAT_DIGITS ||
    (length <= COMPARED_DIGITS_MAX && digits.startsWith(significantDigits(float.toExponential(length - 1))));
  if (float === 0 || !Number.isFinite(float) || !keepsDigits)
    throw new RangeError(`a number cannot hold ${token.slice(0, 80)}: send it as a string`);
}

/** Reads an unsafe integer as a `bigint`, unless it was written from a number. An empty text is `null`. */
export function parse(text: string): unknown {
  const rounded: unknown = JSON.parse(text.trim() || "null");
  if (!(LONG_DIGITS.test(text) && LONG_NUMBER.test(text)) && !LONG_EXPONENT.test(text)) return rounded;

  const marked = text.replace(STRING_OR_NUMBER, (token) => {
    if (token.startsWith('"') || token.endsWith("\t")) return token;
    if (/^-?\d+$/.test(token)) return isUnsafe(token) ? `"${MARK}${token}"` : token;
    checkFloat(token);
    return token;
  });
  if (marked === text) return rounded;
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
