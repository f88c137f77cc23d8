import js from "@eslint/js";
import ts from "typescript-eslint";

export default [
  { ignores: ["build", "dist", "bundle.js", "eslint.config.js"] },
  js.configs.recommended,
  ...ts.configs.recommendedTypeChecked,
  {
    languageOptions: { parserOptions: { projectService: true } },
    rules: { eqeqeq: "error", "max-len": ["error", 120], "max-lines-per-function": ["error", 70] },
  },
  {
    // Everything else must also work in a browser.
    files: ["src/*.ts"],
    ignores: ["src/native.ts", "src/node.ts", "src/tls.ts"],
    rules: {
      "no-restricted-imports": ["error", { patterns: ["node:*"] }],
      "no-restricted-globals": ["error", "Buffer", "process"],
    },
  },
];
