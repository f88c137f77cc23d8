import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { basename, dirname, join } from "node:path";
import { test } from "node:test";

import ts from "typescript";

import * as library from "../src/index.js";
import { type Platform, platform } from "../src/platform.js";
import { APP, PYTHON } from "./support/cluster.js";

await test("the modules import each other without cycles, even for their types", () => {
  const cleared = new Set<string>();
  const visit = (name: string, path: string[]) => {
    assert.ok(!path.includes(name), [...path, name].join(" imports "));
    if (cleared.has(name)) return;
    for (const { fileName } of ts.preProcessFile(readFileSync(`src/${name}.ts`, "utf8")).importedFiles) {
      if (fileName.startsWith(".")) visit(basename(fileName, ".js"), [...path, name]);
    }
    cleared.add(name);
  };
  visit("node", []);
  assert.equal(cleared.size, readdirSync("src").length);
});

await test("both libraries have the same methods, errors and verifiers", () => {
  const script = "import pbft_client as p; print(*dir(p.Client)); print(*p.__all__)";
  const output = execFileSync(PYTHON, ["-c", script], { encoding: "utf8" });
  const camelCase = output.replace(/\b_\w+ ?/g, "").replace(/_./g, (match) => match.slice(1).toUpperCase());
  const [methods = [], names = []] = camelCase.split("\n").map((line) => line.split(" "));
  const ours = Object.getOwnPropertyNames(library.Client.prototype);
  assert.deepEqual(new Set(ours), new Set([...methods, "constructor", "getBytes"]));
  const common = (all: string[]) => new Set(all.filter((name) => /Error$|^verify/.test(name)));
  assert.deepEqual(common(Object.keys(library)), common(names));
});

await test("a CommonJS project finds the types, and runs", () => {
  const file = join(APP, "common.ts");
  writeFileSync(
    file,
    `import { ConfigError } from "pbft-client";
    import { connect } from "pbft-client/node";
    connect({ config: "package.json" })
      .then((client) => client.get("a"), (e) => console.log(e instanceof ConfigError));`,
  );
  for (const module of [ts.ModuleKind.CommonJS, ts.ModuleKind.Node16]) {
    const options = { module, target: ts.ScriptTarget.ES2022, strict: true, types: [], skipDefaultLibCheck: true };
    const program = ts.createProgram([file], options);
    const problems = ts.getPreEmitDiagnostics(program).map(({ messageText }) => messageText);
    assert.deepEqual(problems, []);
    program.emit();
  }
  const older = ["--no-experimental-require-module"].filter((flag) => process.allowedNodeEnvironmentFlags.has(flag));
  for (const flags of [[], older]) {
    assert.equal(execFileSync(process.execPath, [...flags, "common.js"], { cwd: APP, encoding: "utf8" }), "true\n");
  }
});

await test("both builds have the licences of the packages that they contain", () => {
  const require = createRequire(import.meta.url);
  const directories = [
    dirname(require.resolve("yaml/package.json")),
    dirname(require.resolve("@noble/hashes/sha2.js")),
  ];
  for (const build of ["dist", "dist/commonjs"]) {
    const bundle = readFileSync(join(APP, "node_modules/pbft-client", build, "vendor.js"), "utf8");
    for (const directory of directories) {
      assert.ok(bundle.includes(readFileSync(join(directory, "LICENSE"), "utf8")), `${directory} in ${build}`);
    }
  }
});

await test("the CommonJS build can use the primitives of Node.js", async () => {
  const path = join(APP, "node_modules/pbft-client/dist/commonjs/native.js");
  const { native } = createRequire(path)(path) as { native: Platform };
  assert.deepEqual(await native.sha256([Uint8Array.of(1)]), await platform.sha256([Uint8Array.of(1)]));
});

await test("a client does not look like a plain object, which Vue would wrap in a proxy", () => {
  assert.equal(Object.prototype.toString.call(library.Client.prototype), "[object Client]");
});
