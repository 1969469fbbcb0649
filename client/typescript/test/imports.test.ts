import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { preProcessFile } from "typescript";

const SOURCES = join(dirname(require.resolve("@coterie/client/package.json")), "src");

/** Returns the cycles among files, which are given by path. Imports of types and re-exports count. */
function importCycles(sources: Record<string, string>): string[] {
  const cycles: string[] = [];
  const visited = new Set<string>();
  const visit = (file: string, importers: string[]): void => {
    if (importers.includes(file)) cycles.push([...importers.slice(importers.indexOf(file)), file].join(" → "));
    if (visited.has(file)) return;
    visited.add(file);

    const source = sources[file] ?? assert.fail(`${importers.at(-1)} imports ${file}, which is no source file`);
    for (const { fileName } of preProcessFile(source).importedFiles) {
      if (fileName.startsWith(".")) visit(join(dirname(file), `${fileName}.ts`), [...importers, file]);
    }
  };

  for (const file of Object.keys(sources)) visit(file, []);
  return cycles;
}

test("no files of the SDK import each other in a cycle", () => {
  const files = readdirSync(SOURCES, { recursive: true, encoding: "utf8" }).filter((file) => file.endsWith(".ts"));
  const sources = Object.fromEntries(files.map((file) => [file, readFileSync(join(SOURCES, file), "utf8")]));
  assert("index.ts" in sources);
  assert.deepEqual(importCycles(sources), []);
});

test("a cycle of types alone is found", () => {
  const sources = {
    "a.ts": 'import type { B } from "./inner/b";',
    "inner/b.ts": 'export type { B } from "../c";',
    "c.ts": 'export type B = import("./a").A;',
  };
  assert.deepEqual(importCycles(sources), ["a.ts → inner/b.ts → c.ts → a.ts"]);
});
