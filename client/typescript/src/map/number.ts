import { CoterieError } from "../errors";
import type { Entry } from "../generated/messages";

/** Reads the number in an entry. As the sidecar does, it accepts what shells and editors add. */
export function numberIn(entry: Entry | undefined): bigint {
  if (!entry) return 0n;
  const text = entry.value.toString().trim();
  if (/^([+-]?\d{1,19})?$/.test(text)) return BigInt(text);
  throw new CoterieError("invalid_argument", `the value of "${entry.key}" is not a decimal number`);
}
