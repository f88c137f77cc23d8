import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";

import { APP, PYTHON, type TestCluster } from "../support/cluster.js";

/** Runs the programs in the manual with the installed packages. Their comments say what they print. */
export async function manual(cluster: TestCluster): Promise<void> {
  const page = await readFile("../../docs/libraries.md", "utf8");
  for (const [language, interpreter, file] of [
    ["python", PYTHON, "main.py"],
    ["js", process.execPath, "main.mjs"],
  ] as const) {
    const code = page.split("```" + language + "\n")[1]?.split("```")[0] ?? assert.fail(`there is no ${language}`);
    await writeFile(join(APP, file), code);
    const expected = Array.from(code.matchAll(/ (?:#|\/\/) (.*)/g), (match) => match[1]);
    assert.deepEqual((await cluster.run(interpreter, join(APP, file))).split("\n"), expected);
  }
}
