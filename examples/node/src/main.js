const { Client } = require("@coterie/client");
const { start } = require("./service");

const service = start(Client.fromEnv(), {
  host: process.env.HOST ?? "127.0.0.1",
  port: Number(process.env.PORT ?? 8080),
  bookingIntervalMs: Number(process.env.BOOKING_INTERVAL_MS ?? 1_000),
});
for (const name of ["SIGTERM", "SIGINT"]) process.once(name, async () => (await service).stop());
