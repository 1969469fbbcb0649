import js from "@eslint/js";
import { defineConfig } from "eslint/config";
import typescript from "typescript-eslint";

const GLOBALS = "AbortController console fetch process afterEach beforeEach expect jest test".split(" ");
const FAKED = "Date performance queueMicrotask setImmediate setInterval setTimeout clearTimeout".split(" ");

export default defineConfig(
  { ignores: ["**/dist", "**/generated"] },
  js.configs.recommended,
  {
    files: ["**/*.ts"],
    extends: [typescript.configs.recommendedTypeChecked, typescript.configs.strict],
    languageOptions: { parserOptions: { projectService: true } },
    rules: {
      "@typescript-eslint/no-unused-vars": ["error", { ignoreUsingDeclarations: true }],
      "@typescript-eslint/no-floating-promises": [
        "error",
        { allowForKnownSafeCalls: [{ from: "package", package: "node:test", name: "test" }] },
      ],
    },
  },
  {
    files: ["**/*.js"],
    languageOptions: { sourceType: "commonjs", globals: Object.fromEntries(GLOBALS.map((name) => [name, "readonly"])) },
  },
  {
    files: ["**/typescript/src/**/*.ts"],
    rules: {
      "no-restricted-globals": ["error", ...FAKED.map((name) => ({ name, message: "Tests fake it: use runtime.ts." }))],
    },
  },
);
