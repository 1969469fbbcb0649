// The TypeScript SDK's driver for the suite of all SDKs. It translates JSON lines to the SDK's public API, and decides
// nothing. docs/design/sdk-authors.md has the protocol.
import { createInterface } from "node:readline";
import { Client, CoterieError, retry } from "@coterie/client";
import { type Arguments, Call, type Calls, failure, forget, keep, parse, pick } from "./call";
import { groups } from "./groups";
import { locks } from "./locks";
import { maps } from "./maps";
import { queues } from "./queues";
import { shards } from "./shards";

const calls: Calls = {
  ...groups,
  ...locks,
  ...maps,
  ...queues,
  ...shards,
  "client.connect": (_, args) => keep(new Client(args.endpoint, pick(args, "timeoutMs"))),
  "client.status": (call) => call.client.status(call.options()),
  "client.close": (call) => call.object<Client>().close(),
  "clock.now": () => Date.now(),
  "handle.forget": (_, args) => forget(args.handle),
  "callback.return": (call, args) => call.object<(answer: Arguments) => void>()(args),
  "policy.run": (call, args) => {
    const attempt = async (): Promise<unknown> => {
      const { code, advice, result } = await call.callBack({}, call.signal);
      if (code) throw new CoterieError(code, "", advice);
      return result;
    };
    return retry(attempt, { ...args.retry, signal: call.signal });
  },
};

const running = new Map<number, Call>();

async function run(args: Arguments): Promise<void> {
  const call = new Call(args);
  running.set(args.id, call);
  try {
    const serve = calls[args.call];
    if (!serve) throw new Error(`unknown call ${args.call}`);
    call.send("result", await serve(call, args));
  } catch (error) {
    call.send("error", failure(error));
  }
  running.delete(args.id);
}

// A leak of listeners fails its scenario, as an unhandled rejection does.
process.on("warning", (warning) => {
  throw warning;
});

createInterface({ input: process.stdin })
  .on("close", () => process.exit())
  .on("line", (line) => {
    const args = parse(line);
    if (args.call === "cancel") running.get(args.id)?.abort();
    else void run(args);
  });
