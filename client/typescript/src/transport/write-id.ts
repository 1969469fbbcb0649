import { checkObject, invalid } from "../arguments";
import { crypto } from "../builtins";
import type { RequestId } from "../errors";
import { wallClock } from "../runtime";

/** A partition remembers the last 128 writes of a client ID, so fewer than that may overtake a delayed one. */
const SLOT_WRITES_MAX = 120;
/**
 * How far the wall clock may step back while request IDs continue from the newest. It is far less than an ID may be
 * ahead of a partition's time.
 */
const CLOCK_BACK_MS_MAX = 10_000;
const UUID = /^([0-9a-f]{8})-?([0-9a-f]{4})-?([0-9a-f]{4})-?([0-9a-f]{4})-?([0-9a-f]{12})$/i;

/** How often the client IDs were replaced. */
let epoch = 0;

/** A client ID. */
class Slot {
  readonly client: Buffer = parseUuid("client", crypto.randomUUID());
  readonly epoch: number = epoch;
  inFlight = 0;
  /** The writes since none was in flight. */
  minted = 0;
}

/** A `RequestId` as it is sent. */
export interface WriteId {
  readonly client: Buffer;
  readonly request: Buffer;
  readonly slot?: Slot;
}

const idle: Slot[] = [];
let current = new Slot();

const prefix = Buffer.alloc(12);
let millisecond = 0;
let counter = 0;

/** Returns a UUID of version 7 (RFC 9562, section 5.7) that is greater than all earlier ones of this epoch. */
function nextRequest(time: number): Buffer {
  if (time > millisecond) {
    millisecond = time;
    counter = 0;
    crypto.randomFillSync(prefix).writeUIntBE(time, 0, 6);
    prefix[6] = 0x70;
    prefix[8] = 0x80;
  }

  const request = Buffer.allocUnsafe(16);
  request.set(prefix);
  request.writeUInt32BE(counter++, prefix.length);
  return request;
}

/** Returns the IDs of a write: the caller's, or new ones that count as in flight until {@link finishWrite}. */
export function beginWrite(own?: RequestId): WriteId {
  if (own !== undefined) {
    checkObject("requestId", own);
    return { client: parseUuid("requestId.client", own.client), request: parseUuid("requestId.request", own.request) };
  }

  const time = wallClock();
  if (time + CLOCK_BACK_MS_MAX < millisecond) {
    // Lower request IDs need new client IDs. Writes in flight keep theirs.
    epoch++;
    idle.length = 0;
    current = new Slot();
    millisecond = 0;
  }

  if (current.minted >= SLOT_WRITES_MAX) current = idle.pop() ?? new Slot();
  current.minted++;
  current.inFlight++;
  return { client: current.client, request: nextRequest(time), slot: current };
}

export function finishWrite({ slot }: WriteId): void {
  if (!slot || --slot.inFlight > 0) return;
  slot.minted = 0;
  if (slot !== current && slot.epoch === epoch) idle.push(slot);
}

export function toRequestId({ client, request }: WriteId): RequestId {
  const format = (bytes: Buffer): string => bytes.toString("hex").replace(UUID, "$1-$2-$3-$4-$5");
  return { client: format(client), request: format(request) };
}

function parseUuid(name: string, text: unknown): Buffer {
  if (typeof text !== "string" || !UUID.test(text)) throw invalid(name, "a UUID", text);
  return Buffer.from(text.replaceAll("-", ""), "hex");
}
