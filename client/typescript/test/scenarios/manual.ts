import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";

import { APP, PYTHON, type TestCluster } from "../support/cluster.js";

/** Runs the manual's programs that match a pattern with the installed packages. Their comments say what they print. */
export async function manual(cluster: TestCluster, pattern: string, name = "libraries.md"): Promise<void> {
  const page = await readFile(`../../docs/${name}`, "utf8");
  for (const [language, interpreter, file] of [
    ["python", PYTHON, "main.py"],
    ["js", process.execPath, "main.mjs"],
  ] as const) {
    const blocks = page
      .split("```" + language + "\n")
      .slice(1)
      .map((rest) => rest.split("```")[0] ?? "");
    const programs = blocks.filter((code) => code.match(pattern));
    assert.ok(programs.length > 0, `there is no ${language}`);
    for (const code of programs) {
      await writeFile(join(APP, file), code);
      const expected = Array.from(code.matchAll(/ (?:#|\/\/) (.*)/g), (match) => match[1]);
      assert.deepEqual((await cluster.run(interpreter, join(APP, file))).split("\n"), expected);
    }
  }
}
