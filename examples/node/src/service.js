const { setTimeout } = require("node:timers/promises");
const { retry } = require("@coterie/client");
const { Billing } = require("./billing");
const { listen } = require("./http");

/** @import { Client, Leadership } from "@coterie/client" */

/**
 * Starts one replica. If its worker or its election fails for good, the unhandled rejection ends the process.
 *
 * @param {Client} client
 * @param {{ host: string, port: number, bookingIntervalMs: number }} options
 */
async function start(client, { bookingIntervalMs, ...address }) {
  const billing = new Billing(client);
  await retry(() => Promise.all([billing.group.create(), billing.data.create()]));
  const server = await listen(billing, address);

  const stopping = new AbortController();
  const { signal } = stopping;
  const worker = billing.group.worker().handle("invoices", billing.storeInvoice.bind(billing), { concurrency: 8 });
  const working = worker.run({ signal });

  /** @param {Leadership} leadership */
  async function keepBooks(leadership) {
    for (;;) {
      await billing.bookInvoices(leadership).catch((error) => {
        if (!leadership.signal.aborted) console.warn("booking failed, retrying", error);
      });
      await setTimeout(bookingIntervalMs, undefined, { signal: leadership.signal });
    }
  }
  const leading = billing.group.lead(keepBooks, { signal }).catch((error) => {
    if (!signal.aborted) throw error;
  });

  async function stop() {
    stopping.abort();
    await Promise.all([server.close(), working, leading]);
    await client.close();
  }
  return { port: server.port, stop };
}

module.exports = { start };
