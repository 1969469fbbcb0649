// The modules of Node.js. A bundle in ESM format has no `require`, and Node.js before 20.16 has no `getBuiltinModule`.
/* eslint-disable @typescript-eslint/no-require-imports -- an import would always call `require` */
export const childProcess: typeof import("node:child_process") =
  process.getBuiltinModule?.("node:child_process") ?? (require("node:child_process") as never);
export const crypto: typeof import("node:crypto") =
  process.getBuiltinModule?.("node:crypto") ?? (require("node:crypto") as never);
export const http2: typeof import("node:http2") =
  process.getBuiltinModule?.("node:http2") ?? (require("node:http2") as never);
export const net: typeof import("node:net") = process.getBuiltinModule?.("node:net") ?? (require("node:net") as never);
export const querystring: typeof import("node:querystring") =
  process.getBuiltinModule?.("node:querystring") ?? (require("node:querystring") as never);
export const readline: typeof import("node:readline") =
  process.getBuiltinModule?.("node:readline") ?? (require("node:readline") as never);
export const timers: typeof import("node:timers") =
  process.getBuiltinModule?.("node:timers") ?? (require("node:timers") as never);
export const util: typeof import("node:util") =
  process.getBuiltinModule?.("node:util") ?? (require("node:util") as never);
export const vm: typeof import("node:vm") = process.getBuiltinModule?.("node:vm") ?? (require("node:vm") as never);
export const perfHooks: typeof import("node:perf_hooks") =
  process.getBuiltinModule?.("node:perf_hooks") ?? (require("node:perf_hooks") as never);
