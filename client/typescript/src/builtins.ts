// The modules of Node.js. A bundle in ESM format has no `require`, and Node.js before 20.16 has no `getBuiltinModule`.
/* eslint-disable @typescript-eslint/no-require-imports -- an import would always call `require` */

/** Each `require` has a literal argument, because bundlers reject any other. */
function load(name: string, required: () => unknown): unknown {
  try {
    return process.getBuiltinModule?.(name) ?? required();
  } catch (cause) {
    throw new Error(
      `@coterie/client cannot load ${name}: a bundle in ESM format needs Node.js 20.16 or 22.3; ` +
        "upgrade Node.js, bundle in CommonJS format, or mark the package as external",
      { cause },
    );
  }
}

export const childProcess = load("node:child_process", () =>
  require("node:child_process"),
) as typeof import("node:child_process");
export const crypto = load("node:crypto", () => require("node:crypto")) as typeof import("node:crypto");
export const http2 = load("node:http2", () => require("node:http2")) as typeof import("node:http2");
export const net = load("node:net", () => require("node:net")) as typeof import("node:net");
export const perfHooks = load("node:perf_hooks", () => require("node:perf_hooks")) as typeof import("node:perf_hooks");
export const querystring = load("node:querystring", () =>
  require("node:querystring"),
) as typeof import("node:querystring");
export const readline = load("node:readline", () => require("node:readline")) as typeof import("node:readline");
export const timers = load("node:timers", () => require("node:timers")) as typeof import("node:timers");
export const util = load("node:util", () => require("node:util")) as typeof import("node:util");
export const vm = load("node:vm", () => require("node:vm")) as typeof import("node:vm");
