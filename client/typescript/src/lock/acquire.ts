import { type CallOptions, checkNumber, checkOptions, invalid } from "../arguments";
import { CoterieError, hasCode, ignore } from "../errors";
import type { AcquireRequestInput, AcquireResponse } from "../generated/messages";
import { Locks } from "../generated/methods";
import { CALL_BACKOFF, WAIT_MS_MAX } from "../retry";
import { now } from "../runtime";
import type { Call } from "../transport/call";
import { type Connection, fitsStream, Retries, UPKEEP_TIMEOUT_MS } from "../transport/connection";
import { encode } from "../transport/fields";
import { TIMEOUT_MS_MAX } from "../transport/operations";
import { beginWrite, finishWrite } from "../transport/write-id";
import { Deadline } from "../validity";

export interface LeaseOptions extends CallOptions {
  /** The lease, 1,000 to 3,600,000. Default: 5,000. The SDK renews it, so it expires only if this process stalls. */
  ttlMs?: number | undefined;
}

export interface AcquireOptions extends LeaseOptions {
  /** How long to wait before failing with `lock_held`. Default: no limit. */
  waitMs?: number | undefined;
}

type LockRequest = AcquireRequestInput & { lock: string };

export interface Grant {
  readonly connection: Connection;
  /** Names the grant in a renewal or a release. */
  readonly holder: { lock: string; partitionGroup: string | undefined; token: bigint; share: bigint };
  /** The stream with which it ends. */
  readonly call: Call;
  readonly deadline: Deadline;
}

/** Acquires a lock or a share, across broken connections and lost sessions. */
export async function acquire(connection: Connection, lock: LockRequest, options: AcquireOptions): Promise<Grant> {
  const { signal, ttlMs = 5_000, waitMs = Infinity } = checkOptions(options, ["signal", "ttlMs", "waitMs"]);
  const request = { ...lock, waitMs, ttlMs: checkNumber("ttlMs", ttlMs, 1_000, 3_600_000), endsWithStream: true };
  const until = now() + checkNumber("waitMs", waitMs, 0);

  for (let attempt = 1; ; attempt++) {
    try {
      return await validGrant(connection, request, until, signal);
    } catch (error) {
      // After the last three codes, the request has ended with its connection or with the sidecar's session.
      if (!hasCode(error, "lock_held", "token_unknown", "session_unknown", "expired")) throw error;
      if (now() >= until && !(attempt === 1 && error.code === "token_unknown")) throw error;
      if (error.code !== "lock_held") await connection.pause(CALL_BACKOFF.longestPauseMs, signal);
    }
  }
}

/** Renews a lease. The new validity counts from before the request. */
export async function renew(
  { connection, holder }: Grant,
  signal: AbortSignal | undefined,
  withinMs?: number,
): Promise<Deadline> {
  const sent = new Deadline();
  return sent.plus((await connection.read(Locks.Renew, holder, { signal }, withinMs)).ttlMs);
}

/** Releases a grant that nobody uses. If that fails, its lease expires. */
export async function abandon(connection: Connection, holder: Grant["holder"]): Promise<void> {
  await connection.write(Locks.Release, holder, {}, UPKEEP_TIMEOUT_MS).catch(ignore);
}

function holderOf({ lock, partitionGroup }: LockRequest, { token, share }: AcquireResponse): Grant["holder"] {
  return { lock, partitionGroup, token, share };
}

async function validGrant(
  connection: Connection,
  request: LockRequest,
  until: number,
  signal?: AbortSignal,
): Promise<Grant> {
  const sent = new Deadline();
  const [response, call] = await send(connection, request, until, signal);
  const grant = { connection, call, holder: holderOf(request, response), deadline: sent.plus(response.ttlMs) };
  try {
    // Validity counts from the request, so after a long wait little of it is left.
    if (grant.deadline.remainingMs() <= (response.ttlMs * 2) / 3) grant.deadline = await renew(grant, signal);
    if (!call.isOpen || grant.deadline.isPast())
      throw new CoterieError("token_unknown", "the lock was lost as it was granted");
    if (!connection.admitsHolders) throw connection.closing.reason;
    return grant;
  } catch (error) {
    void abandon(connection, grant.holder);
    throw error;
  }
}

/** Sends one write until it has an outcome. */
async function send(
  connection: Connection,
  request: LockRequest,
  until: number,
  signal?: AbortSignal,
): Promise<[AcquireResponse, Call]> {
  const { timeoutMs } = connection;
  const method = Locks.Acquire;
  const outageEnd = (): number => Math.min(Math.max(until, now()) + timeoutMs, now() + TIMEOUT_MS_MAX);
  const onLate = (response: AcquireResponse): void => void abandon(connection, holderOf(request, response));

  const ids = beginWrite();
  const retries = new Retries(ids);
  try {
    for (let deadline = outageEnd(); ;) {
      const started = now();
      const waitMs = Math.min(Math.max(until - started, 0), WAIT_MS_MAX);
      const encoded = {
        method,
        body: encode(method, { ...request, waitMs }),
        ids,
        deadline: started + waitMs + timeoutMs,
        signal,
        stepMs: deadline - started,
        onLate,
      };
      // It would break the stream, and with that the other locks of this client.
      if (!fitsStream(encoded)) throw invalid("name", "at most 253 bytes", request.lock);

      const stream = connection.streamFor(method);
      try {
        return [
          await connection.traced(method.name, (traceparent) => stream.submit(encoded, traceparent)),
          stream.call,
        ];
      } catch (error) {
        // This outcome is final, even after an attempt with an unknown one.
        if (hasCode(error, "lock_held")) throw error;
        // The time in the lock's queue was no outage.
        if (now() - started > timeoutMs && now() < until) deadline = outageEnd();
        // A timed wait keeps its time without a sidecar. A try without a wait is retried like any call.
        const isTimed = request.waitMs !== 0 && hasCode(error, "unreachable");
        const pauseMs = retries.pauseMs(error, isTimed ? Math.min(deadline, until) : deadline);
        if (pauseMs > 0) await connection.pause(pauseMs, signal);
        signal?.throwIfAborted();
      }
    }
  } finally {
    finishWrite(ids);
  }
}
