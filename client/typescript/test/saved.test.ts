// Tests against the published saved proofs, which `pbft verify` and the Python library judge alike.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { parseConfig, VerificationError, verifyAnswer, verifyReceipt } from "../src/index.js";

interface Vectors {
  configs: string[];
  cases: { name: string; kind: string; valid: boolean; config: number; encoding: string; text: string }[];
}

await test("only valid files are accepted", async () => {
  const { configs, cases } = JSON.parse(readFileSync("../../docs/proofs.json", "utf8")) as Vectors;
  assert.equal(new Set(cases.map(({ valid }) => valid)).size, 2);
  const misjudged = [];
  for (const { name, kind, valid, config, encoding, text } of cases) {
    const file = Buffer.from(text, encoding === "utf-8" ? "utf8" : "utf16le");
    if (encoding === "utf-16be") file.swap16();
    try {
      await (kind === "answer" ? verifyAnswer : verifyReceipt)(parseConfig(configs[config] ?? ""), file);
      if (!valid) misjudged.push(`${kind}: ${name}: accepted`);
    } catch (error) {
      if (valid || !(error instanceof VerificationError)) misjudged.push(`${kind}: ${name}: ${String(error)}`);
    }
  }
  assert.deepEqual(misjudged, []);
});
