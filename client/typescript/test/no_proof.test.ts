// Tests what a program can do with the result of a write that has no proof.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { format, inspect } from "node:util";

import { toText } from "../src/encoding.js";
import { ApplicationError, NoProofError, type Receipt, verifyReceipt } from "../src/index.js";
import { ALL, executed, FakeCluster, groupExecuted, groupIn } from "./support/fakes.js";
import { Ledger } from "./support/ledger.js";

/** Returns a refusal with and without its error, first from a group and then from rules that have no groups. */
async function results(t: TestContext): Promise<[Receipt, ApplicationError][]> {
  const fake = new FakeCluster(t);
  fake.lie("GROUP", (call) => groupExecuted(groupIn(call), { fixed: "ERROR no" }), ALL);
  fake.lie("WRITE", (call) => executed(call, "ERROR no"), ALL);

  const found: [Receipt, ApplicationError][] = [];
  for (const rulesVersion of [9, 8]) {
    const client = fake.client({}, { rulesVersion });
    const error = await client.put("a", "b").catch((error: unknown) => error);
    assert.ok(error instanceof ApplicationError);
    found.push([await client.submit("a", { check: false }), error]);
  }
  return found;
}

await test("asking for the proof fails, whichever way the write has gone", async (t) => {
  const expected = { name: "NoProofError", retryable: false, message: /was executed.*service: false/ };
  for (const [receipt, error] of await results(t)) {
    assert.throws(() => receipt.proof, expected);
    assert.throws(() => error.outcome.proof, expected);
  }
});

await test("the error says how to fetch the proof", async (t) => {
  const client = new Ledger(t).client();
  const written = client.submit("a");
  const error = await written.then(({ proof }) => proof).catch((error: unknown) => error);
  assert.ok(error instanceof NoProofError);

  const [, number, clientId = ""] = /receipt\((\d+), { clientId: "(.*?)" }\)/.exec(error.message) ?? [];
  const { proof } = await client.receipt(Number(number), { clientId });
  assert.equal(toText((await verifyReceipt(client.config, proof)).op), "a");
});

await test("logging and copying never fail, and never show a proof", async (t) => {
  for (const [receipt, error] of await results(t)) {
    for (const value of [receipt, error.outcome, { ...error }]) {
      assert.doesNotThrow(() => [format("%o %s", value, value), inspect(value, { showHidden: true, getters: true })]);
      assert.doesNotMatch(format(value), /proof/);
      assert.doesNotMatch(JSON.stringify(value), /proof/);
    }
    assert.doesNotThrow(() => [format(error), structuredClone(error)]);

    for (const copy of [{ ...receipt }, Object.assign({}, receipt), structuredClone(receipt)]) {
      assert.deepEqual(copy, receipt);
      assert.ok(!("proof" in copy));
    }
  }
});
