import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test } from "node:test";
import type * as Runtime from "../dist/runtime";
import type * as WriteIds from "../dist/transport/write-id";

// The package does not export these modules, and its clock ignores fake timers.
const requireInternal = createRequire(require.resolve("@coterie/client"));
const runtime = requireInternal("./runtime") as typeof Runtime;
const { beginWrite, finishWrite, toRequestId } = requireInternal("./transport/write-id") as typeof WriteIds;

const WRITES_OF_SEVERAL_SLOTS = 500;
const beginWrites = () => Array.from({ length: WRITES_OF_SEVERAL_SLOTS }, () => beginWrite());

function assertContinues(earlier: WriteIds.WriteId, later: WriteIds.WriteId): void {
  assert.deepEqual(later.client, earlier.client);
  assert.ok(earlier.request.compare(later.request) < 0);
}

void test("request IDs follow a corrected clock under new client IDs", (context) => {
  let nowMs = 1_700_000_000_000;
  context.mock.method(runtime, "wallClock", () => nowMs);
  const first = beginWrite();
  nowMs -= 10_000;
  assertContinues(first, beginWrite());

  const [inFlight, finished] = [beginWrites(), beginWrites()];
  finished.forEach(finishWrite);
  nowMs -= 1;
  const corrected = beginWrite();
  assert.equal(corrected.request.readUIntBE(0, 6), nowMs);
  assertContinues(corrected, beginWrite());
  assert.deepEqual(beginWrite(toRequestId(first)), { client: first.client, request: first.request });

  inFlight.forEach(finishWrite);
  const oldClients = new Set([...inFlight, ...finished].map((id) => toRequestId(id).client));
  assert.ok(beginWrites().every((id) => !oldClients.has(toRequestId(id).client)));
});
