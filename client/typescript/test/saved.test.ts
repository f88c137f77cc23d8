// Tests against the published saved proofs, which `pbft verify` and the Python library judge alike.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { parseConfig, VerificationError, verifyAnswer, verifyReceipt } from "../src/index.js";

interface Vectors {
  configs: string[];
  cases: Case[];
}

interface Case {
  name: string;
  kind: string;
  valid: boolean;
  config: number;
  encoding: string;
  text: string;
  says?: string;
}

const { configs, cases } = JSON.parse(readFileSync("../../docs/proofs.json", "utf8")) as Vectors;

await test("only valid files are accepted", async () => {
  assert.equal(new Set(cases.map(({ valid }) => valid)).size, 2);
  const misjudged = [];
  for (const { name, kind, valid, config, encoding, text, says = "" } of cases) {
    if (kind === "dated") continue;
    const file = Buffer.from(text, encoding === "utf-8" ? "utf8" : "utf16le");
    if (encoding === "utf-16be") file.swap16();
    try {
      await (kind === "answer" ? verifyAnswer : verifyReceipt)(parseConfig(configs[config] ?? ""), file);
      if (!valid) misjudged.push(`${kind}: ${name}: accepted`);
    } catch (error) {
      const explained = error instanceof VerificationError && error.message.includes(says);
      if (valid || !explained) misjudged.push(`${kind}: ${name}: ${String(error)}`);
    }
  }
  assert.deepEqual(misjudged, []);
});

await test("dated receipts are referred to the command", async () => {
  const dated = cases.filter(({ kind }) => kind === "dated");
  assert.notEqual(dated.length, 0);
  for (const { config, text } of dated) {
    for (const verify of [verifyAnswer, verifyReceipt]) {
      await assert.rejects(verify(parseConfig(configs[config] ?? ""), text), /dated receipt, which only "pbft verify"/);
    }
  }
});

await test("a file with too many values is not parsed", async () => {
  const text = `{"signatures":[${"{},".repeat(100_000)}{}]}`;
  await assert.rejects(verifyReceipt(parseConfig(configs[0] ?? ""), text), /values or more/);
});
