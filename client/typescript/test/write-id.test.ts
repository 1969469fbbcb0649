import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type ServerHttp2Stream } from "node:http2";
import { createRequire } from "node:module";
import type { AddressInfo } from "node:net";
import { test, type TestContext } from "node:test";
import { Client } from "@coterie/client";
import { loadSync } from "protobufjs";
import type * as Runtime from "../dist/runtime";
import type * as WriteIds from "../dist/transport/write-id";
import { PATIENCE_MS, until } from "./support";

// The package does not export these modules, and its clock ignores fake timers.
const requireInternal = createRequire(require.resolve("@coterie/client"));
const runtime = requireInternal("./runtime") as typeof Runtime;
const { beginWrite, toRequestId } = requireInternal("./transport/write-id") as typeof WriteIds;
const api = loadSync(requireInternal.resolve("../../../proto/coterie/v1/coterie.proto"));

const YEAR_MS = 365 * 24 * 3_600_000;
const PREFIX_BYTES = 5;

interface Operation {
  id?: unknown;
  /** The name of the request's field, or `unary`. */
  request: string;
  requestId: Buffer;
  put?: { key: string };
}
interface Result {
  failure?: { code: string; retry?: string; nextNumber?: number };
  [response: string]: unknown;
}

const numberOf = (requestId: Buffer): number => requestId.readUIntBE(0, 6);
/** Returns a number that this process has not reached. */
const farNumber = (): number => numberOf(beginWrite().request) + YEAR_MS;
const expired = (nextNumber: number): Result => ({ failure: { code: "expired", nextNumber } });
const UNKNOWN: Result = { failure: { code: "unknown", retry: "later" } };

/** Responds like a partition that accepts the numbers from this one on. */
function acceptFrom(nextNumber: number): (operation: Operation) => Result {
  return ({ request, requestId }) =>
    numberOf(requestId) < nextNumber ? expired(nextNumber) : { [request]: { token: 1, ttlMs: PATIENCE_MS } };
}

function frame(type: string, message: object): Buffer {
  const encoded = api.lookupType(type).encode(message).finish();
  const prefix = Buffer.alloc(PREFIX_BYTES);
  prefix.writeUInt32BE(encoded.length, 1);
  return Buffer.concat([prefix, encoded]);
}

function serveOperations(stream: ServerHttp2Stream, respond: (operation: Operation) => Result): void {
  let unread = Buffer.alloc(0);
  stream.on("data", (chunk: Buffer) => {
    unread = Buffer.concat([unread, chunk]);
    while (unread.length >= PREFIX_BYTES && unread.length >= PREFIX_BYTES + unread.readUInt32BE(1)) {
      const end = PREFIX_BYTES + unread.readUInt32BE(1);
      const batch = api.lookupType("OperationBatch").decode(unread.subarray(PREFIX_BYTES, end));
      const { operations } = batch as unknown as { operations: Operation[] };
      stream.write(frame("ResultBatch", { results: operations.map((each) => ({ id: each.id, ...respond(each) })) }));
      unread = unread.subarray(end);
    }
  });
}

/** Returns a client for a fake sidecar, which delivers one task to each consumer, and the writes that it has got. */
async function fakeSidecar(context: TestContext, respond: (operation: Operation) => Result) {
  const [writes, warnings] = [[] as Operation[], [] as string[]];
  const record = (operation: Operation): Result => {
    if (operation.request === "heartbeat") return { heartbeat: { consumers: 1 } };
    if (operation.requestId.length === 0) return { [operation.request]: {} };
    writes.push(operation);
    return respond(operation);
  };

  const server = createServer().on("stream", (stream: ServerHttp2Stream, headers) => {
    stream.on("error", () => stream.destroy()).resume();
    if (headers[":path"]?.endsWith("/EndEphemeral")) return stream.respond({ "grpc-status": 0 }, { endStream: true });

    const id = headers["coterie-request-id"];
    const requestId = Buffer.from(String(id ?? "").replaceAll("-", ""), "hex");
    const { failure } = record({ request: "unary", requestId });
    if (failure) {
      const status = { "grpc-status": 9, "coterie-code": failure.code, "coterie-next-number": failure.nextNumber };
      return stream.respond(status, { endStream: true });
    }

    stream.respond();
    if (id) stream.write(Buffer.alloc(PREFIX_BYTES));
    else if (headers[":path"]?.endsWith("/Stream")) serveOperations(stream, record);
    else
      stream.write(
        frame("ConsumeResponse", { task: { task: 1, attempt: 1, maxAttempts: 1, value: Buffer.from("0") } }),
      );
  });
  await once(server.listen(0, "127.0.0.1"), "listening");

  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const logger = { warn: (line: string) => void warnings.push(line) };
  const client = new Client(endpoint, { timeoutMs: PATIENCE_MS, logger });
  context.after(async () => {
    await client.close();
    server.close();
  });
  return { client, writes, warnings };
}

void test("request IDs rise under a marked client ID, whatever the wall clock does", (context) => {
  let earlier = beginWrite();
  assert.match(toRequestId(earlier).client, /^c07e5/);
  assert.match(toRequestId(earlier).request, /^.{14}7.{4}[89ab]/);

  for (const stepMs of [YEAR_MS, -YEAR_MS]) {
    context.mock.method(runtime, "wallClock", () => Date.now() + stepMs);
    const later = beginWrite();
    assert.deepEqual(later.client, earlier.client);
    assert(earlier.request.compare(later.request) < 0);
    assert(numberOf(later.request) - numberOf(earlier.request) < PATIENCE_MS);
    earlier = later;
  }
});

void test("refused writes are sent again in order, and later numbers rise from the next number", async (context) => {
  const nextNumber = farNumber();
  const { client, writes } = await fakeSidecar(context, acceptFrom(nextNumber));
  const keys = Array.from({ length: 200 }, (_, index) => String(index));
  await Promise.all(keys.map((key) => client.map("map").put(key, "")));
  await client.map("map").put("later", "");

  assert.deepEqual(
    writes.map(({ put }) => put?.key),
    [...keys, ...keys, "later"],
  );
  const reached = numberOf(beginWrite().request);
  await until(() => numberOf(beginWrite().request) > reached, true);
});

void test("a refused unary write or acquire is sent again", async (context) => {
  const unary = await fakeSidecar(context, acceptFrom(farNumber()));
  await unary.client.map("map").create();
  assert.equal(unary.writes.length, 2);

  const { client } = await fakeSidecar(context, acceptFrom(farNumber()));
  await using guard = await client.lock("lock").acquire({ waitMs: 0 });
  assert(guard.isHeld());
});

void test("a write keeps the caller's ID", async (context) => {
  const { client, writes } = await fakeSidecar(context, acceptFrom(farNumber()));
  const requestId = toRequestId(beginWrite());
  await assert.rejects(client.map("map").put("key", "", { requestId }), { code: "expired" });
  assert.equal(writes.length, 1);
});

void test("an expired settlement is logged, and gets through under a new ID", async (context) => {
  const accept = acceptFrom(farNumber());
  const results = [expired(0), UNKNOWN];
  const settled = Promise.withResolvers<Result>();
  const { client, warnings } = await fakeSidecar(context, (write) => {
    if (write.request === "start") return { start: {} };
    const result = results.shift() ?? accept(write);
    if (result.ack) settled.resolve(result);
    return result;
  });

  await using worker = client.group("group").worker({ graceMs: 0 });
  void worker.handle("queue", () => undefined).run();
  await settled.promise;
  assert.match(warnings.join(), /request expired/);
});
