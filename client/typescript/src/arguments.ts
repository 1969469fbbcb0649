// Checks for what the compiler cannot see in plain JavaScript. The encoders check the fields of requests.
import { util } from "./builtins";
import { CoterieError, type RequestId } from "./errors";
import type { Consistency } from "./generated/messages";

export interface CallOptions {
  /** Cancels the call, which then rejects with the signal's reason. A write may still be applied. */
  signal?: AbortSignal | undefined;
}

export interface ReadOptions extends CallOptions {
  /** How fresh the read must be. Default: linearizable. */
  consistency?: Consistency | undefined;
}

export interface WriteOptions extends CallOptions {
  /** The `requestId` of an error with the code `unknown`, so that the repeated write is applied once. */
  requestId?: RequestId | undefined;
}

const REASON_BYTES_MAX = 253;

export const CALL = ["signal"] as const;
export const READ = ["signal", "consistency"] as const;
export const WRITE = ["signal", "requestId"] as const;

export function invalid(name: string, rule: string, value: unknown): CoterieError {
  const given = util.inspect(value, { depth: -1, maxStringLength: 80 });
  return new CoterieError("invalid_argument", `${name}: must be ${rule}, not ${given}`);
}

export function checkObject(name: string, value: unknown): void {
  if (Object.prototype.toString.call(value) !== "[object Object]") throw invalid(name, "a plain object", value);
}

/** Rejects an unknown option, because `ttl` in place of `ttlMs` would store an entry for ever. */
export function checkOptions<T extends object>(options: T, known: readonly (keyof T & string)[], name = "options"): T {
  checkObject(name, options);
  for (const key in options) {
    if (!known.includes(key))
      throw new CoterieError("invalid_argument", `${key}: is unknown in ${name}; use ${known.join(", ")}`);
  }

  const { signal } = options as { signal?: Partial<AbortSignal> | null };
  if (signal !== undefined && typeof signal?.throwIfAborted !== "function")
    throw invalid("signal", "an AbortSignal", signal);
  return options;
}

export function checkText(name: string, value: unknown): string {
  if (typeof value !== "string") throw invalid(name, "a string", value);
  // UTF-8 would turn different keys into the same one.
  if (!value.isWellFormed()) throw invalid(name, "text without half of a surrogate pair", value);
  return value;
}

export function checkFunction(name: string, value: unknown): void {
  if (typeof value !== "function") throw invalid(name, "a function", value);
}

export function checkNumber(name: string, value: unknown, min: number, max = Infinity): number {
  if (typeof value === "number" && value >= min && value <= max) return value;
  throw invalid(name, `a number ${range(min, max)}`, value);
}

export function checkInteger(name: string, value: unknown, min: number, max = Infinity): number {
  if (typeof value === "number" && Number.isSafeInteger(value) && value >= min && value <= max) return value;
  throw invalid(name, `an integer ${range(min, max)}`, value);
}

function range(min: number, max: number): string {
  return max === Infinity ? `of at least ${min}` : `from ${min} to ${max}`;
}

/** Also accepts a number that is exact. The default excludes 0, which means "all" or "any" to the sidecar. */
export function checkBigInt(name: string, value: unknown, min = 1n, max = 2n ** 64n - 1n): bigint {
  const exact = Number.isSafeInteger(value) ? BigInt(value as number) : value;
  if (typeof exact === "bigint" && exact >= min && exact <= max) return exact;
  throw invalid(name, `a bigint from ${min} to ${max}`, value);
}

/** Rejects 0 for options where the sidecar would read it as "no limit" or "any". */
export function checkNotZero<T>(options: T, ...names: (keyof T & string)[]): void {
  for (const name of names) {
    if (options[name] === 0 || options[name] === 0n) throw invalid(name, "above 0 or left out", options[name]);
  }
}

/** 0 stands for the sidecar's default. */
export function checkConfirmTimeout(timeoutMs: unknown = 0): number {
  return timeoutMs === 0 ? 0 : checkNumber("confirmTimeoutMs", timeoutMs, 1_000, 3_600_000);
}

/** Cuts a reason to one line that the sidecar accepts. */
export function shorten(reason: unknown): string {
  const text = checkText(
    "reason",
    typeof reason === "string" ? reason.slice(0, REASON_BYTES_MAX).toWellFormed() : reason,
  );
  const line = text.replace(/\p{Cc}/gu, " ");
  return line.slice(0, new TextEncoder().encodeInto(line, new Uint8Array(REASON_BYTES_MAX)).read);
}
