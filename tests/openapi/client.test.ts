// Calls real sidecars through openapi-fetch, with the types that openapi-typescript generates. See test.sh.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import createClient from "openapi-fetch";
import { v4, v7 } from "uuid";

import type { components, paths } from "./coterie.js";

type Schemas = components["schemas"];

const QUEUE = "/v1/groups/{group}/queues/{queue}";
const EVERY_BYTE = Uint8Array.from({ length: 256 }, (_, byte) => byte);

const document: { servers: [{ url: string }]; paths: Record<string, Record<string, { operationId: string }>> } =
  JSON.parse(readFileSync("openapi.json", "utf8"));
const baseUrl = process.env.URL_WITH_TOKEN;
const client = createClient<paths>({ baseUrl, headers: { Authorization: `Bearer ${process.env.COTERIE_TOKEN}` } });

/** Returns the options that send bytes as they are. */
function raw(bytes: Uint8Array) {
  return { body: "", bodySerializer: () => bytes };
}

/** Returns the data of a call, which must succeed. */
async function ok<T>(call: Promise<{ data?: T; error?: Schemas["Problem"] }>): Promise<T> {
  const { data, error } = await call;
  assert.ok(data !== undefined, error?.detail);
  return data;
}

/** Yields the tasks in a consumer's server-sent events. */
async function* tasks(events: ReadableStream<Uint8Array>): AsyncGenerator<Schemas["Task"], void> {
  let rest = "";
  for await (const chunk of events) {
    const lines = (rest + Buffer.from(chunk).toString()).split("\n");
    rest = lines.pop() ?? "";
    yield* lines.filter((line) => line.startsWith("data:")).map((line) => JSON.parse(line.slice("data:".length)));
  }
}

test("every operation has a type", () => {
  const types = readFileSync("coterie.d.ts", "utf8");
  const ids = Object.values(document.paths).flatMap((path) => Object.values(path).map((method) => method.operationId));
  assert.ok(ids.includes("getStatus"));
  assert.deepEqual(ids.filter((id) => !types.includes(`operations["${id}"]`)), []);
});

test("the document names the address that served it", () => {
  assert.equal(document.servers[0].url, baseUrl);
});

test("only a sidecar that has a token asks for it", async () => {
  const open = createClient<paths>({ baseUrl: process.env.URL_WITHOUT_TOKEN });
  assert.equal((await ok(open.GET("/v1/status"))).state, "running");

  const { error } = await createClient<paths>({ baseUrl }).GET("/v1/status");
  assert.equal(error?.code, "forbidden");
});

test("an error is a typed problem", async () => {
  const { error } = await client.GET("/v1/groups/{group}", { params: { path: { group: "missing" } } });
  const code: Schemas["Problem"]["code"] | undefined = error?.code;
  assert.deepEqual([code, error?.status, error?.retry], ["group_unknown", 404, "never"]);
});

test("a write that is repeated with its request ID is applied once", async () => {
  const header = { "Coterie-Client-Id": v4(), "Coterie-Request-Id": v7() };
  const add = async (ids?: typeof header) => {
    const params = { path: { map: "ts-ids" }, query: { key: "count" }, header: ids };
    return (await ok(client.POST("/v1/maps/{map}/entry/add", { params }))).value;
  };
  assert.deepEqual([await add(header), await add(header), await add()], ["1", "1", "2"]);
});

for (const key of ["..", ".", "a/../b", "a+b &=%2F?#ü"]) {
  test(`the query carries the key ${key} and the body any bytes`, async () => {
    const path = { map: "ts-keys" };
    const params = { path, query: { key } };
    const keys = async () => {
      const { entries } = await ok(client.GET("/v1/maps/{map}/entries", { params: { path } }));
      return entries.map((entry) => entry.key);
    };
    await ok(client.PUT("/v1/maps/{map}/entry", { params: { path, query: { key: "other" } } }));

    await ok(client.PUT("/v1/maps/{map}/entry", { params, ...raw(EVERY_BYTE) }));
    const value = await ok(client.GET("/v1/maps/{map}/entry", { params, parseAs: "arrayBuffer" }));
    assert.deepEqual(new Uint8Array(value), EVERY_BYTE);
    assert.deepEqual(await keys(), [key, "other"]);

    await ok(client.DELETE("/v1/maps/{map}/entry", { params }));
    assert.deepEqual(await keys(), ["other"]);
  });
}

test("a field with a default may be left out", async () => {
  const path = { group: "ts-defaults" };
  const joined = await ok(client.POST("/v1/groups/{group}/members", { params: { path }, body: { ttl_ms: "60000" } }));
  assert.ok(typeof joined === "object", "only a join with `presence=stream` responds with text");
  assert.equal(joined.member.candidate, true);
  await ok(client.GET("/v1/groups/{group}/wait", { params: { path, query: { members: 1 } } }));
});

test("the types require what the sidecar requires", async () => {
  const [group, map] = [{ group: "ts-required" }, { map: "ts-required" }];
  const task = { ...group, queue: "jobs", task: "1" };
  await ok(client.PUT("/v1/groups/{group}", { params: { path: group } }));
  const query = { key: "k", limit: 1, "period-ms": 100 };
  await ok(client.POST("/v1/maps/{map}/entry/take", { params: { path: map, query } }));

  const results = await Promise.all([
    // @ts-expect-error: no key
    client.GET("/v1/maps/{map}/entry", { params: { path: map, query: {} } }),
    // @ts-expect-error: no limit
    client.POST("/v1/maps/{map}/entry/take", { params: { path: map, query: { key: "k", "period-ms": 100 } } }),
    // @ts-expect-error: no period
    client.POST("/v1/maps/{map}/entry/take", { params: { path: map, query: { key: "k", limit: 1 } } }),
    // @ts-expect-error: no number of members
    client.GET("/v1/groups/{group}/wait", { params: { path: group, query: {} } }),
    // @ts-expect-error: no attempt
    client.POST(`${QUEUE}/tasks/{task}/ack`, { params: { path: task, query: {} } }),
    // @ts-expect-error: no body
    client.PUT("/v1/groups/{group}/members/{member}/candidate", { params: { path: { ...group, member: "1" } } }),
  ]);
  assert.deepEqual(results.map(({ error }) => error?.code), results.map(() => "invalid_argument"));
});

for (const reply of [EVERY_BYTE, null]) {
  test(`an ack ${reply ? "carries its reply" : "may have no reply"}`, async () => {
    const queue = { group: "ts-tasks", queue: reply ? "replied" : "silent" };
    await ok(client.PUT("/v1/groups/{group}", { params: { path: { group: queue.group } } }));
    await ok(client.POST(`${QUEUE}/tasks`, { params: { path: queue, query: { detached: true } }, ...raw(EVERY_BYTE) }));

    const events = await ok(client.GET(`${QUEUE}/tasks`, { params: { path: queue }, parseAs: "stream" }));
    assert.ok(events);
    for await (const { task, attempt, value } of tasks(events)) {
      assert.equal(value, Buffer.from(EVERY_BYTE).toString("base64"));
      const params = { path: { ...queue, task }, query: { attempt } };
      await ok(client.POST(`${QUEUE}/tasks/{task}/ack`, reply ? { params, ...raw(reply) } : { params }));

      const state = await ok(client.GET(`${QUEUE}/tasks/{task}`, { params: { path: params.path } }));
      assert.deepEqual([state.status, state.reply], ["done", reply && value]);
      return;
    }
    assert.fail("the stream ended without a task");
  });
}
