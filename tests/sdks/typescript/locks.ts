import type { Guard, LockGuard } from "@coterie/client";
import { type Call, type Calls, collect, keep } from "./call";

function acquire(call: Call): Promise<Guard | LockGuard> {
  const { kind, name, limit, permits } = call.args;
  const options = call.options("waitMs");
  if (kind === "semaphore") return call.client.semaphore(name, limit).acquire(permits, options);
  if (kind === "read" || kind === "write") return call.client.readWriteLock(name)[kind](options);
  return call.client.lock(name).acquire(options);
}

export const locks: Calls = {
  "client.locks": (call) => collect(call.client.locks(call.options("prefix"))),
  "lock.get": (call, { name }) => call.client.lock(name).get(call.options()),
  "lock.acquire": async (call) => {
    const guard = await acquire(call);
    const handle = keep(guard);
    return "token" in guard
      ? { handle, token: guard.token, fence: keep(guard.fence()) }
      : { handle, token: 0, fence: 0 };
  },
  "guard.is_held": (call) => call.object<Guard>().isHeld(),
  "guard.lost": (call) => call.object<Guard>().lost(call.options()),
  "guard.release": (call) => call.object<Guard>().release(),
};
