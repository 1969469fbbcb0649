import type { ReadOptions, WriteOptions } from "../arguments";
import { CoterieError } from "../errors";
import type { AddRequestInput, Entry } from "../generated/messages";
import type { Connection } from "../transport/connection";
import type { Bounds } from "./transaction";

/** What a rate limiter and a latch need of their counter. */
export interface NumberEntry {
  readonly key: string;
  readonly map: {
    readonly connection: Connection;
    readonly address: Pick<AddRequestInput, "map" | "partitionGroup" | "fence">;
  };
  add(by: number, options: Bounds & WriteOptions): Promise<bigint>;
  get(options: ReadOptions): Promise<bigint>;
}

/** Reads the number in an entry. As the sidecar does, it accepts what shells and editors add. */
export function numberIn(entry: Entry | undefined): bigint {
  if (!entry) return 0n;
  const text = entry.value.toString().trim();
  if (/^([+-]?\d{1,19})?$/.test(text)) return BigInt(text);
  throw new CoterieError("invalid_argument", `the value of "${entry.key}" is not a decimal number`);
}
