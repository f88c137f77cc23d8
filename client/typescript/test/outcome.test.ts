// Tests what a client concludes about a write when the endpoints refuse it, or have only a part of its receipt.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";

import { concat, toBase64, toBytes, u64, u8 } from "../src/encoding.js";
import { NumberTakenError, RefusedError } from "../src/errors.js";
import type { SignedRequest } from "../src/index.js";
import { Delivery } from "../src/outcome.js";
import { signedSession, signRequest } from "../src/request.js";
import { ALL, answering, BATCH, digest, executed, FakeCluster, ID, KEY, NEXT, receipt } from "./support/fakes.js";

const OP = toBytes("op");
const CHOSEN = { client: "shop", number: NEXT, session: 0 };
const AUTOMATIC = { ...CHOSEN, session: 7, since: BATCH };
const NAMED = { ...AUTOMATIC, idempotency_key: "key" };

const refusing = (code: string) => () => new RefusedError(code, "no");
const sign = (id: typeof CHOSEN) => signRequest(KEY, ID, id, OP);
const send = (fake: FakeCluster, request: SignedRequest, check = false) =>
  fake.writer().send(request, { check }, fake.t.signal);

/** Has the replicas sign that the number was executed under the session of a request. */
async function executedUnder(fake: FakeCluster, id: typeof CHOSEN, op = OP): Promise<void> {
  const { bytes } = await signedSession(ID, id, op);
  fake.lie("OUTCOME", answering(concat([u8(1), bytes])), ALL);
}

/** Has the replicas keep the key for a short result of request 128 of "shop/b", whose receipt is gone. */
function recordKey(fake: FakeCluster, op: Uint8Array): void {
  const head = [createHash("sha256").update(op).digest().subarray(0, 16), u8(BATCH), u8(0x80), u8(1)];
  fake.lie("KEY", answering(concat([...head, u8(6), toBytes("shop/b"), u8(2 * 5), toBytes("first")])), ALL);
  fake.lie("RECEIPT", refusing("OUT_OF_RANGE"), ALL);
}

/** Has the replicas sign that the number was closed unused. */
function closeNumber(fake: FakeCluster): void {
  fake.lie("WRITE", refusing("OUT_OF_RANGE"), ALL);
  fake.lie("OUTCOME", answering(u8(0)), ALL);
}

await test("the receipt of an ordered read is not that of a write", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("WRITE", (call) => executed({ ...call, kind: "REQUEST_KIND_READ" }));
  await assert.rejects(send(fake, await sign(CHOSEN)), NumberTakenError);
});

await test("the receipt behind a refusal must be of our operation", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("WRITE", refusing("OUT_OF_RANGE"), ALL);
  await executedUnder(fake, CHOSEN, toBytes("other"));
  fake.lie("RECEIPT", () => ({ receipt: receipt({ ...CHOSEN, op: btoa("other") }, "false") }), ALL);
  await assert.rejects(send(fake, await sign(CHOSEN)), NumberTakenError);
});

await test("no refusal outweighs a proved execution", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("WRITE", refusing("ALREADY_EXISTS"), ALL);
  await executedUnder(fake, AUTOMATIC);
  fake.lie("RECEIPT", refusing("NOT_FOUND"), ALL);
  await assert.rejects(send(fake, await sign(AUTOMATIC)), { name: "UnknownOutcomeError", executed: true });
});

await test("the execution of another operation does not prove ours", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("WRITE", refusing("OUT_OF_RANGE"), ALL);
  await executedUnder(fake, CHOSEN, toBytes("other"));
  fake.lie("RECEIPT", refusing("OUT_OF_RANGE"), ALL);
  await assert.rejects(send(fake, await sign(CHOSEN)), { name: "UnknownOutcomeError", executed: false });
});

await test("without an outcome, a receipt that may be another's settles nothing", async (t) => {
  const fake = new FakeCluster(t);
  fake.stamina = 1000;
  fake.lie("OUTCOME", refusing("INVALID_ARGUMENT"), ALL);
  fake.lie("RECEIPT", () => ({ receipt: receipt({ ...CHOSEN, op: toBase64(OP) }, "true") }), ALL);
  const request = await sign(AUTOMATIC);
  const settle = (code: string, { strict = false, contested = false } = {}) => {
    fake.lie("WRITE", refusing(code), ALL);
    return new Delivery(fake.connect({ relays: 1 }), KEY, request, { strict, contested, kind: 1 }).run(t.signal);
  };

  assert.equal(typeof (await settle("OUT_OF_RANGE")), "object");
  await assert.rejects(settle("OUT_OF_RANGE", { strict: true }), RefusedError);
  await assert.rejects(settle("OUT_OF_RANGE", { contested: true }), RefusedError);
  await assert.rejects(settle("ALREADY_EXISTS"), RefusedError);
});

await test("a write of which only a digest is left does not pass a check", async (t) => {
  const fake = new FakeCluster(t);
  fake.stamina = 1000;
  const tombstone = { digest: toBase64(digest("value", toBytes("true"))) };
  const request = await sign(AUTOMATIC);
  const whole = await executed(request);
  fake.lie("WRITE", () => ({ ...whole, receipt: { ...whole.receipt, result: "", tombstone } }), ALL);

  assert.equal((await send(fake, request)).result, undefined);
  await assert.rejects(send(fake, request, true), { name: "UnknownOutcomeError", executed: true });
});

await test("the record of a key names the first request", async (t) => {
  const fake = new FakeCluster(t);
  closeNumber(fake);
  recordKey(fake, OP);
  const { client, number, text, repeated } = await send(fake, await sign(NAMED));
  assert.deepEqual([client, number, text, repeated], ["shop/b", 128, "first", true]);
});

await test("the record of another operation is not our result", async (t) => {
  const fake = new FakeCluster(t);
  recordKey(fake, toBytes("other"));
  fake.lie("WRITE", refusing("OUT_OF_RANGE"), ALL);
  await assert.rejects(send(fake, await sign(NAMED)), { name: "UnknownOutcomeError" });

  closeNumber(fake);
  await assert.rejects(send(fake, await sign(NAMED)), { name: "RefusedError", code: "FAILED_PRECONDITION" });
});

await test("a lost number leaves a named write unknown until its key is looked up", async (t) => {
  const fake = new FakeCluster(t);
  closeNumber(fake);
  await assert.rejects(send(fake, await sign(NAMED)), NumberTakenError);

  fake.lie("KEY", refusing("PERMISSION_DENIED"), ALL);
  await assert.rejects(send(fake, await sign(NAMED)), { name: "UnknownOutcomeError" });
});

await test("the search for a request begins at its own batch", async (t) => {
  const fake = new FakeCluster(t);
  const asked: string[] = [];
  fake.lie("WRITE", refusing("OUT_OF_RANGE"), ALL);
  fake.lie("OUTCOME", (call) => (asked.push(call.op), answering(u8(0))(call)), ALL);
  await assert.rejects(send(fake, await sign(AUTOMATIC)), NumberTakenError);
  assert.deepEqual(asked, [toBase64(concat([u64(NEXT), u64(BATCH), toBytes("shop")]))]);
});

await test("either the file or the request can insist on an outcome", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("WRITE", (call) => ({ receipt: receipt(call, "another's") }));
  const resultOf = async (id: typeof CHOSEN, rulesVersion: number) =>
    (await fake.client({}, { rulesVersion }).send(await sign(id))).text;

  const withoutSince = { ...CHOSEN, session: 7 };
  assert.equal(await resultOf(withoutSince, 3), "another's");
  assert.equal(await resultOf(withoutSince, 4), "true");
  assert.equal(await resultOf(AUTOMATIC, 3), "true");
});

await test("a liar cannot pretend that the replicas sign no outcomes", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("PROGRESS", refusing("INVALID_ARGUMENT"));
  assert.equal((await fake.writer().sign(OP, undefined, t.signal)).since, BATCH);
});

await test("under old rules, the receipt for a closed number is not that of a new write", async (t) => {
  const fake = new FakeCluster(t);
  for (const subject of ["PROGRESS", "OUTCOME"]) fake.lie(subject, refusing("INVALID_ARGUMENT"), ALL);
  fake.lie("WRITE", refusing("OUT_OF_RANGE"), ALL);
  fake.lie("RECEIPT", ({ number = 0 }) => ({ receipt: receipt({ ...CHOSEN, number, op: toBase64(OP) }, "true") }), ALL);
  await assert.rejects(fake.client({}, { rulesVersion: 3 }).submit(OP), { name: "UnknownOutcomeError" });
});
