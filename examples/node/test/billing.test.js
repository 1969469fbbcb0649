// Runs under Jest and under Vitest.
const { setTimeout } = require("node:timers/promises");
const { Sidecar } = require("@coterie/client/testing");
const { Billing } = require("../src/billing");
const { start } = require("../src/service");

const runner = globalThis.vi ?? jest;
const replicas = [];
let sidecar, client;

beforeEach(async () => {
  sidecar = await Sidecar.start();
  client = sidecar.client();
});

afterEach(async () => {
  runner.useRealTimers();
  await Promise.all(replicas.splice(0).map((replica) => replica.stop()));
  await sidecar.stop();
});

async function startReplica() {
  const replica = await start(sidecar.client(), { host: "127.0.0.1", port: 0, bookingIntervalMs: 10 });
  replicas.push(replica);
  return replica;
}

async function order({ port }, id, cents, account = "ada") {
  const request = {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ id, cents }),
  };
  return (await fetch(`http://127.0.0.1:${port}/accounts/${account}/orders`, request)).status;
}

async function until(condition) {
  while (!(await condition())) await setTimeout(10); // waits for a condition
}

async function reportOnceBooked({ port }, cents) {
  const report = async () => (await fetch(`http://127.0.0.1:${port}/report`)).json();
  await until(async () => (await report()).debit >= cents);
  return report();
}

test("orders that reach two replicas at once are each booked once", async () => {
  const both = [await startReplica(), await startReplica()];
  const statuses = await Promise.all([..."abcde"].flatMap((id) => both.map((replica) => order(replica, id, 5))));

  expect(new Set(statuses)).toEqual(new Set([201]));
  expect(await reportOnceBooked(both[0], 25)).toEqual({ totals: { ada: 25 }, invoices: 5, debit: 25, credit: 25 });
});

test("each of many accounts has its own orders", async () => {
  const [replica, accounts] = [await startReplica(), [..."abcdefghijklmnopqrst"]];
  for (const account of accounts) expect(await order(replica, "o-1", 1, account)).toBe(201);

  const { totals } = await reportOnceBooked(replica, accounts.length);
  expect(totals).toEqual(Object.fromEntries(accounts.map((account) => [account, 1])));
});

test("an order without an amount is refused", async () => {
  expect(await order(await startReplica(), "o-1")).toBe(400);
});

test("a replica that stops finishes its request, and the next one books it", async () => {
  const lock = client.lock("account-ada");
  const guard = await lock.acquire();
  const ordering = order(await startReplica(), "o-1", 5);
  await until(async () => (await lock.get()).waiting === 1);

  const stopping = replicas.pop().stop();
  await until(async () => (await client.group("billing").members()).length === 0);
  await guard.release();
  await stopping;

  expect(await ordering).toBe(201);
  expect(await reportOnceBooked(await startReplica(), 5)).toMatchObject({ invoices: 1, credit: 5 });
});

test("the booking resumes when the lead returns", async () => {
  const replica = await startReplica();
  await order(replica, "o-1", 5);
  await reportOnceBooked(replica, 5);

  await sidecar.takeLead("billing");
  await order(replica, "o-2", 2);
  await sidecar.returnLead("billing");
  expect(await reportOnceBooked(replica, 7)).toMatchObject({ debit: 7, credit: 7 });
});

test("an order is placed under fake timers", async () => {
  runner.useFakeTimers({ now: new Date("2001-01-01") });
  const billing = new Billing(client);
  await billing.group.create();

  await billing.placeOrder("ada", { id: "o-1", cents: 5 });
  expect((await billing.report()).totals).toEqual({ ada: 5 });
});
