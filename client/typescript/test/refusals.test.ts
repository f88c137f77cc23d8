// Tests that a call which has failed never looks as if it had succeeded, or as if it could simply be repeated.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { test, type TestContext } from "node:test";

import { concat, toBytes, u8 } from "../src/encoding.js";
import { type ApplicationError, RefusedError, type UnknownOutcomeError } from "../src/errors.js";
import { isRefused } from "../src/refusal.js";
import type { Receipt } from "../src/results.js";
import { ALL, answering, BATCH, executed, FakeCluster, groupExecuted, groupIn, NEXT } from "./support/fakes.js";

const LONG = " and so on".repeat(4);

function giving(t: TestContext, result: string): FakeCluster {
  const fake = new FakeCluster(t);
  fake.stamina = Infinity;
  fake.lie("WRITE", (call) => executed(call, result), ALL);
  fake.lie("GROUP", (call) => groupExecuted(groupIn(call), { fixed: result }), ALL);
  fake.lie("READ", answering(toBytes(result)), ALL);
  return fake;
}

/** Repeats a write whose idempotency key has kept only the beginning of its result. */
function repeatLate(t: TestContext, op: string, result: string): Promise<Receipt> {
  const fake = giving(t, "");
  const head = [createHash("sha256").update(op).digest().subarray(0, 16), u8(BATCH), u8(1), u8(4), toBytes("shop")];
  const kept = [u8(2 * result.length + 1), new Uint8Array(32), toBytes(result.slice(0, 40))];
  fake.lie("KEY", answering(concat([...head, ...kept])), ALL);
  fake.lie("OUTCOME", answering(u8(0)), ALL);
  for (const subject of ["GROUP", "WRITE", "RECEIPT"])
    fake.lie(subject, () => new RefusedError("OUT_OF_RANGE", "no"), ALL);
  return fake.client().submit(op, { idempotencyKey: "key" });
}

await test("refusals are those of the shared vectors", () => {
  const file = readFileSync("../../internal/protocol/kvop/testdata/refusals.json", "utf8");
  const cases = JSON.parse(file) as { name: string; app: string; op: string; result: string; refused: boolean }[];
  assert.equal(new Set(cases.map(({ refused }) => refused)).size, 2);
  for (const { name, app, op, result, refused } of cases) {
    assert.equal(isRefused(app, toBytes(op), result), refused, name);
  }
});

await test("a refusal is an error unless check is off", async (t) => {
  const client = giving(t, "ERROR no").client();
  const request = await client.sign("op");
  for (const call of [
    client.send.bind(client, request),
    client.submit.bind(client, "op"),
    client.read.bind(client, "op"),
  ]) {
    await assert.rejects(call(), { name: "ApplicationError" });
    await assert.rejects(call({ check: undefined }), { name: "ApplicationError" });
    assert.equal((await call({ check: false })).text, "ERROR no");
  }
});

await test("the error for a lost cas has the receipt, but does not show the value", async (t) => {
  const client = giving(t, "MISMATCH hunter2").client();
  await assert.rejects(client.submit("cas k a b", { number: NEXT }), ({ message, outcome }: ApplicationError) => {
    const { text, client, number, proof } = outcome as Receipt;
    assert.deepEqual([text, client, number], ["MISMATCH hunter2", "shop", NEXT]);
    return message.endsWith("MISMATCH") && proof !== "";
  });
});

await test("the calls of the store report an unmet condition in their own way", async (t) => {
  const client = giving(t, '{"status":"MISMATCH","condition":0}').client();
  assert.equal(await client.cas("k", "a", "b"), false);
  const conditions = [{ key: "k", exists: true }];
  await assert.rejects(client.atomic([{ op: "delete", key: "k" }], { conditions }), { name: "ConditionError" });
  await assert.rejects(giving(t, '{"status":"BELOW_MIN"}').client().add("k", -1), { name: "ConditionError" });
});

await test("the beginning of a result that is gone decides", async (t) => {
  for (const result of [`MISMATCH${LONG}`, `ERROR${LONG}`]) {
    await assert.rejects(repeatLate(t, "cas k a b", result), { name: "ApplicationError", message: /use a new key/ });
  }
  for (const [op, whole] of Object.entries({ pay: `OK${LONG}`, "get k": `ERROR${LONG}` })) {
    const { result, beginning } = await repeatLate(t, op, whole);
    assert.deepEqual([result, beginning], [undefined, toBytes(whole.slice(0, 40))]);
  }
});

await test("an unknown outcome is retryable only if a repeat would be recognised", async (t) => {
  const fake = giving(t, "OK");
  const check = async (expected: boolean, call: (signal: AbortSignal) => Promise<Receipt>) => {
    const caller = new AbortController();
    const giveUp = () => (caller.abort(), new RefusedError("UNAVAILABLE", "no"));
    for (const subject of ["WRITE", "GROUP"]) fake.lie(subject, giveUp, ALL);
    await assert.rejects(call(caller.signal), ({ name, retryable, message }: UnknownOutcomeError) => {
      assert.deepEqual([name, retryable, message.includes("twice")], ["UnknownOutcomeError", expected, !expected]);
      return true;
    });
  };

  for (const groupWrites of [false, true]) {
    const client = fake.client({ groupWrites });
    const request = await client.sign("op");
    await check(false, (signal) => client.submit("op", { signal }));
    await check(false, (signal) => client.put("k", "v", { signal }));
    await check(true, (signal) => client.submit("op", { signal, idempotencyKey: "key" }));
    await check(true, (signal) => client.submit("op", { signal, number: NEXT }));
    await check(true, (signal) => client.send(request, { signal }));
  }
});

await test("the calls of the store send nothing to another application", async (t) => {
  const fake = giving(t, "OK");
  for (const stateMachine of ["log", "etcd", "program"]) {
    const client = fake.client({}, { stateMachine });
    const reads = [() => client.get("k"), () => client.list(), () => client.page()];
    for (const call of [
      ...(stateMachine === "program" ? [] : reads),
      () => client.put("k", "v"),
      () => client.delete("k"),
      () => client.cas("k", "a", "b"),
      () => client.add("k", 1),
      () => client.atomic([{ op: "get", key: "k" }]),
      () => client.lock("k"),
    ]) {
      await assert.rejects(call(), { name: "ConfigError", message: /needs the application kv/ });
    }
  }
  assert.deepEqual(fake.calls, []);

  for (const stateMachine of ["shop", ""]) assert.ok(await fake.client({}, { stateMachine }).delete("k"));
});
