import { util } from "./builtins";

/** Whether the same request can succeed. */
export type RetryAdvice = "now" | "later" | "never";

/** Identifies one write. The cluster applies it once, however often it is sent. */
export interface RequestId {
  /** A UUID. */
  readonly client: string;
  /** A UUID of version 7. */
  readonly request: string;
}

/**
 * A failed call. Its `code` is one of the sidecar's (docs/reference/errors.md), or one of these.
 *
 * | code | meaning |
 * |---|---|
 * | `unreachable` | The client cannot connect to the sidecar. Nothing was applied. |
 * | `unknown` | A write may have been applied. Repeat it with the option `requestId`. |
 * | `disconnected` | The connection broke during a read or a message. |
 * | `deadline_exceeded` | A read or a message got no response in time. |
 * | `closed` | The client was closed. |
 * | `not_leader` | The member does not lead. |
 * | `not_owner` | The work on a shard must stop. |
 * | `incomplete` | A write to a large group is applied, but reading the group afterwards failed. |
 * | `task_failed` | The submitted task became a dead letter. The message is the reason. |
 */
export class CoterieError extends Error {
  override readonly name = "CoterieError";

  constructor(
    readonly code: string,
    message: string,
    readonly retry: RetryAdvice = "never",
    /** For the code `unknown`, the ID with which to repeat the write. */
    readonly requestId?: RequestId,
  ) {
    super(message);
  }

  /** @internal `JSON.stringify` leaves out the message of a plain error. */
  toJSON(): object {
    return { ...this, message: this.message };
  }
}

/** Throw this in a worker's handler to make its task a dead letter at once. The message is the reason. */
export class PermanentError extends Error {
  override readonly name = "PermanentError";
}

/** Makes `instanceof` accept the errors of every copy of this package. Next.js bundles one for each entry point. */
function shareAcrossCopies(type: { prototype: Error }, name: string): void {
  const brand = Symbol.for(`@coterie/client.${name}`);
  Object.defineProperty(type.prototype, brand, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      // An application's subclass inherits this method, and must match only its own instances.
      return this === type ? brand in Object(value) : Function.prototype[Symbol.hasInstance].call(this, value);
    },
  });
}

shareAcrossCopies(CoterieError, "CoterieError");
shareAcrossCopies(PermanentError, "PermanentError");

/** Returns whether a thrown value is a {@link CoterieError} with one of these codes. */
export function hasCode<C extends string>(error: unknown, ...codes: C[]): error is CoterieError & { code: C } {
  return error instanceof CoterieError && codes.includes(error.code as C);
}

export function isTransient(error: unknown): error is CoterieError & { retry: "now" | "later" } {
  return error instanceof CoterieError && error.retry !== "never";
}

/** Returns the result, or `undefined` after a failure with this code. */
export async function unless<T>(code: string, result: Promise<T>): Promise<T | undefined> {
  try {
    return await result;
  } catch (error) {
    if (hasCode(error, code)) return undefined;
    throw error;
  }
}

/** The rejection handler for a call whose failure changes nothing. */
export function ignore(): undefined {
  return undefined;
}

export function messageOf(error: unknown): string {
  if (error instanceof Error || Error.isError(error)) return error.message || error.name;
  return typeof error === "string" ? error : util.inspect(error);
}

/** @internal The error `expired` of an attempt that was not applied, because the number in its request ID is too low. */
export class LowNumberError extends CoterieError {
  readonly #nextNumber: number;

  constructor(message: string, nextNumber: number) {
    super("expired", message);
    this.#nextNumber = nextNumber;
  }

  /** The lowest number for new request IDs. */
  get nextNumber(): number {
    return this.#nextNumber;
  }
}

export function fromSidecar(code: string, message: string, advice: unknown, nextNumber: number): CoterieError {
  if (code === "expired" && nextNumber > 0) return new LowNumberError(message, nextNumber);
  return new CoterieError(code, message, advice === "now" || advice === "later" ? advice : "never");
}

export function noResponse(): CoterieError {
  return new CoterieError("deadline_exceeded", "no response in time", "later");
}
