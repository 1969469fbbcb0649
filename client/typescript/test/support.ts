import assert from "node:assert/strict";
import { execFile, execFileSync } from "node:child_process";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { isDeepStrictEqual, promisify } from "node:util";
import type { Client } from "@coterie/client";
import { Sidecar } from "@coterie/client/testing";

/** Only ends a hang: no test asserts speed. */
export const PATIENCE_MS = 60_000;

// A leak of listeners fails its test, as an unhandled rejection does.
process.on("warning", (warning) => {
  throw warning;
});

export function testWithSidecar(name: string, body: (client: Client, sidecar: Sidecar) => Promise<void>): void {
  test(name, async () => {
    await using sidecar = await Sidecar.start();
    await body(sidecar.client({ timeoutMs: PATIENCE_MS }), sidecar);
  });
}

export async function until<T>(read: () => T | Promise<T>, wanted: T): Promise<void> {
  const deadline = Date.now() + PATIENCE_MS;
  for (let seen; !isDeepStrictEqual((seen = await read()), wanted);) {
    if (Date.now() > deadline) assert.deepEqual(seen, wanted);
    await setTimeout(10); // waits for a condition
  }
}

export async function output(program: string, args: string[], cwd = __dirname, env = {}): Promise<string> {
  const options = { cwd, env: { ...process.env, NODE_PATH: "", ...env }, timeout: 2 * PATIENCE_MS };
  return (await promisify(execFile)(program, args, options)).stdout.trim();
}

/** Returns the arguments of Node.js for a module in which `client` calls this sidecar. */
export function program(sidecar: Sidecar, code: string): string[] {
  const client = `const client = new Client("${sidecar.endpoint}", { timeoutMs: ${PATIENCE_MS} });`;
  return ["--input-type=module", "--eval", `import { Client } from "@coterie/client"; ${client} ${code}`];
}

/** Blocks the event loop until another process has run this code. */
export function blockWhile(sidecar: Sidecar, code: string): void {
  execFileSync(process.execPath, program(sidecar, `${code}; await client.close();`), {
    cwd: __dirname,
    timeout: PATIENCE_MS,
  });
}
