// Completes a build: "node bundle.js DIR" writes DIR/vendor.js, which holds the packages that src/vendor.ts imports, and
// their licences. A second argument, "cjs", asks for CommonJS. The packages must be installed beside an esbuild on the
// PATH, as they are under "npm exec".

import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { delimiter, dirname, join } from "node:path";
import { argv, env } from "node:process";
import { fileURLToPath } from "node:url";

const [directory, format = "esm"] = argv.slice(2);
const here = dirname(fileURLToPath(import.meta.url));
const read = (...path) => readFileSync(join(...path), "utf8");

const modules = env.PATH.split(delimiter)
  .map(dirname)
  .find((parent) => existsSync(join(parent, "esbuild/package.json")));
if (!modules) throw new Error('the package esbuild is not on the PATH: build the library with "npm run prepare"');

function notice(name) {
  const { version } = JSON.parse(read(modules, name, "package.json"));
  const wanted = JSON.parse(read(here, "package.json")).devDependencies[name];
  if (version !== wanted) throw new Error(`${modules} has ${name} ${version} instead of ${wanted}: run "npm ci"`);
  return `/*! ${name} ${version}\n\n${read(modules, name, "LICENSE")}*/`;
}

createRequire(import.meta.url)(join(modules, "esbuild")).buildSync({
  stdin: { contents: read(here, "src/vendor.ts"), loader: "ts", resolveDir: dirname(modules) },
  tsconfigRaw: {},
  bundle: true,
  minify: true,
  format,
  platform: "browser", // This edition of yaml runs everywhere, and needs no permissions in Deno.
  target: "es2023",
  banner: { js: ["@noble/hashes", "yaml"].map(notice).join("\n") },
  outfile: join(directory, "vendor.js"),
});
