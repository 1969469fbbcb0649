import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { runInNewContext } from "node:vm";
import { type Fence, jsonCodec } from "@coterie/client";
import { testWithSidecar } from "./support";

const codec = jsonCodec();
const portable = jsonCodec(undefined, { portable: true });
const logged = (value: unknown): unknown => JSON.parse(JSON.stringify(value));

test("JSON keeps the digits of integers, and numbers stay numbers", () => {
  const values = [
    2n ** 64n - 1n,
    -(2n ** 63n),
    2n ** 53n + 1n,
    1_700_000_000_123_456_800n,
    2 ** 60,
    1e21,
    1e20,
    1e300,
    0.1 + 0.2,
    '\\": 9007199254740993',
    {},
  ];
  for (const value of [...values, { values }]) assert.deepEqual(codec.decode(Buffer.from(codec.encode(value))), value);
  assert.equal(codec.encode({ id: 2n ** 53n + 1n }), '{"id":9007199254740993\t}');
});

test("the large integers of other languages are bigints", () => {
  const text = "[\n\t1700000000123456789, 1700000000123456800, -9007199254740992, 9007199254740991, 1e21\n]";
  assert.deepEqual(codec.decode(Buffer.from(text)), [
    1700000000123456789n,
    1700000000123456800n,
    -(2n ** 53n),
    2 ** 53 - 1,
    1e21,
  ]);
});

test("a decimal that a number would change is refused, and any print of a float is read", () => {
  for (const text of ["12345678901234567.89", "[0.123456789012345678901]", '{"a": -1e400}', "1e400", "1E-400"])
    assert.throws(() => codec.decode(Buffer.from(text)), /send it as a string/);

  const floats = ["0.10000000000000001", (0.1).toPrecision(55), "1.50000000000000000000", "2.82879384806159008E17"];
  for (const text of [...floats, "1e+300", "0e-400", '"a: 12345678901234567.89"'])
    assert.equal(codec.decode(Buffer.from(text)), JSON.parse(text));
});

test("what JSON would turn into null or an empty object is refused", () => {
  const numbers = [NaN, -Infinity, new Date(NaN), new Set([NaN]), Float64Array.of(NaN), { toJSON: () => NaN }];
  const objects = [Promise.resolve(), /a/, new Error("a"), new ArrayBuffer(1), new URLSearchParams("a=1"), Symbol()];
  for (const value of [...numbers, ...objects]) {
    for (const holder of [value, [value], { value }]) assert.throws(() => codec.encode(holder), /JSON has no/);
  }
  for (const value of [() => 1, [() => 1]]) assert.throws(() => codec.encode(value), /JSON has no function/);
  assert.throws(() => codec.encode(new Map<unknown, number>().set(1, 1).set("1", 2)), /the same text/);

  const kept = { none: null, absent: undefined, method: () => 1, url: new URL("http://a/"), at: new Date(0) };
  assert.equal(codec.encode(kept), JSON.stringify(kept));
});

test("an instance with only private fields is refused, and one without fields is written", () => {
  class Private {
    #count = 0;
    next(): number {
      return this.#count++;
    }
  }
  const counts = new WeakMap<object, number>();
  class Compiled {
    get count(): number | undefined {
      return counts.get(this);
    }
  }
  for (const value of [new Private(), new (class extends Private {})(), new Compiled()]) {
    for (const holder of [value, [value], { value }]) assert.throws(() => codec.encode(holder), /private fields/);
  }

  class Ping {
    describe(): string {
      return "ping";
    }
  }
  const converted = Object.assign(new Private(), { toJSON: () => 1 });
  const kept = [new Ping(), Object.create(null) as object, {}];
  for (const value of [kept, [...kept, converted]]) assert.equal(codec.encode(value), JSON.stringify(value));
});

test("an instance with public and private fields is refused unless it has toJSON", () => {
  class Account {
    id = 1;
    #balance = 5;
    static balanceOf(account: Account): number {
      return account.#balance;
    }
  }
  class Savings extends Account {
    rate = 2;
  }
  class Tagged extends Account {
    readonly [Symbol.toStringTag] = "Tagged";
  }
  const minified = runInNewContext("new class{a(){return/'/}#b;id='c'}") as object;
  for (const value of [new Account(), new Savings(), new Tagged(), minified]) {
    for (const holder of [value, [value], { value }, [1n, value]])
      assert.throws(() => codec.encode(holder), /private fields.*: give its class a toJSON method/);
  }

  class Converted extends Account {
    toJSON(): object {
      return { id: this.id, balance: Account.balanceOf(this) };
    }
  }
  assert.equal(codec.encode(new Converted()), '{"id":1,"balance":5}');
});

test("an instance is written if its class has getters, private methods or static private fields", () => {
  class Color {
    static #count = 0;
    hex = "#fff";
    // #comment = 1;
    get label(): string {
      return `color #abc; ${this.#next()}`;
    }
    #next(): number {
      return /#def/.test(this.hex) && #next in this ? 0 : Color.#count++;
    }
  }
  assert.equal(codec.encode(new Color()), '{"hex":"#fff"}');
  assert.equal(codec.encode([1n, new Color()]), '[1,{"hex":"#fff"}]');
});

test("an instance is written if a private field is only in its class's text or in an inner class", () => {
  const members = [
    'label() { return `Order ${this.id ? `#${this.id}` : "new"}` }',
    'label() { return `Order ${this.id ? `#ORD${this.id}` : "new"}` }',
    'html() { return `<ul>${[1].map((i) => `<a href="#top">${i}</a>`)}</ul>` }',
    'source() { return `${this.id ? `class { #a = 1; b() { return this.#a } }` : ""}` }',
    "static Inner = class { #a = 1; b() { return this.#a } }",
  ];
  for (const member of members)
    assert.equal(codec.encode(runInNewContext(`new class { id = 1; ${member} }`)), '{"id":1}', member);
});

test("a private field is found after a nested template", () => {
  const value: unknown = runInNewContext('new class { id = 1; a() { return `${1 ? `"` : ``}` } #b = "c" }');
  assert.throws(() => codec.encode(value), /private fields/);
});

test("a collection is refused only if its class has private fields", () => {
  for (const [base, written] of Object.entries({ Array: "[]", Map: "{}", Set: "[]" })) {
    const value: unknown = runInNewContext(`new class extends ${base} { #total = 5 }`);
    for (const holder of [value, { value }, [1n, value]]) assert.throws(() => codec.encode(holder), /private fields/);
    assert.equal(codec.encode(runInNewContext(`new class extends ${base} {}`)), written);
    assert.equal(codec.encode(Object.assign(value as object, { toJSON: () => 1 })), "1");
  }
});

test("every typed array is written as an array", () => {
  const arrays = [Int32Array.of(1, -2), Float32Array.of(0.5), Uint8ClampedArray.of(), BigInt64Array.of(2n ** 60n)];
  assert.deepEqual(codec.decode(Buffer.from(codec.encode(arrays))), [[1, -2], [0.5], [], [2n ** 60n]]);
});

test("a Buffer has the form of Node.js, and is an array for a portable codec", () => {
  const value = { data: Buffer.of(0, 255) };
  assert.deepEqual([codec.encode(value), portable.encode(value)], [JSON.stringify(value), '{"data":[0,255]}']);
});

test("JSON keeps the contents of collections", () => {
  const collections = [new Map([["a", 1]]), new Set([1]), Uint8Array.of(0, 255)];
  assert.deepEqual(
    collections.map((each) => codec.encode(each)),
    ['{"a":1}', "[1]", "[0,255]"],
  );
  assert.throws(() => codec.encode(new Map([[{}, 1]])), /object as a key/);
});

testWithSidecar("a handler's result fails its task if it is too large or cannot be encoded", async (client) => {
  const [group, map] = [client.group("group"), client.map("map")];
  const circle: unknown[] = [];
  circle.push(circle);
  await group.create();
  await using worker = group.worker().handle("put", () => map.put("key", ""));
  worker.handle("large", () => "x".repeat(2 ** 20));
  void worker.handle("circle", () => circle).run();

  assert.equal(String(await group.queue("put").typed().call(1)), String((await map.get("key"))?.revision));
  await assert.rejects((await group.queue("large").submit("")).end(), { code: "task_failed" });
  await assert.rejects((await group.queue("circle").typed().submit(1)).end(), {
    code: "task_failed",
    message: /cannot encode the reply/,
  });
});

testWithSidecar("results can be logged as JSON, and none shows the API token", async (_, sidecar) => {
  const client = sidecar.client({ token: "secret" });
  const [group, map, lock] = [client.group("group"), client.map("map"), client.lock("lock")];
  const [member, guard, revision] = await Promise.all([group.join(), lock.acquire(), map.put("key", "")]);
  const queue = group.queue("queue");
  const results: unknown[] = [
    client,
    map,
    member,
    guard,
    await member.elected(),
    member.fence(),
    await queue.submit(""),
  ];

  const stop = new AbortController();
  const record = (run: { fence(): Fence }): number => results.push(run, run.fence());
  await member.lead(record);
  await client.group("shards").ownShards(1, (shard) => stop.abort(record(shard)), { signal: stop.signal });
  await using worker = group.worker().handle("jobs", record);
  void worker.run();
  await group.queue("jobs").typed().call({ revision });

  const reads = [
    [client.status(), lock.get(), queue.get(), group.get(), group.terms(), group.messages("chat").sendToAll("")],
    [client.group("shards").shards(), client.group("shards").owner("key"), map.getWithExpiry("key")],
    [map.add("sum"), map.counter("sum").reserve(2), map.transact([], [{ key: "sum", add: 1 }])],
    [map.watch(), map.list(), group.watch(), group.leaders(), queue.consume()].map((items) => items.next()),
  ];
  results.push(await Promise.all(reads.flat()));
  assert.doesNotMatch(JSON.stringify(results) + inspect(results, { depth: null }), /secret/);
  assert.equal((logged(await map.get("key")) as { revision: string }).revision, String(revision));
  assert.match(await map.get("").then(() => "", JSON.stringify), /"message":"key/);
});

testWithSidecar("a fence that has travelled as JSON still fences", async (client) => {
  const writer = async () =>
    client.map("map").fenced(logged(await client.lock("lock").run((guard) => guard.fence())) as Fence);
  const [earlier, later] = [await writer(), await writer()];
  await later.put("key", "");
  await assert.rejects(earlier.put("key", ""), { code: "stale_term" });
});
