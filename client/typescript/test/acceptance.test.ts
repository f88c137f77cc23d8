// Tests what a client believes, against endpoints that can sign anything with too few keys, or with the wrong ones.

import assert from "node:assert/strict";
import { test } from "node:test";

import { encodeQuestion, newQuestion, Subject } from "../src/answer.js";
import { toBytes, u64, u8 } from "../src/encoding.js";
import { RefusedError, VerificationError } from "../src/errors.js";
import { askAbout } from "../src/once.js";
import {
  ALL,
  answer,
  answering,
  BATCH,
  type Call,
  chain,
  executed,
  FakeCluster,
  FOUNDERS,
  NEXT,
  parse,
  proof,
} from "./support/fakes.js";

const OP = toBytes("op");
const refusing = (code: string) => () => new RefusedError(code, "no");

/** Sends one request, and returns its result or the name of the error. */
async function send(fake: FakeCluster, relays = 0): Promise<string | undefined> {
  const writer = fake.writer(relays);
  const request = await writer.sign(OP, undefined, fake.t.signal);
  return writer.send(request, { check: false }, fake.t.signal).then(
    ({ text }) => text,
    ({ name }: Error) => name,
  );
}

await test("a receipt needs f+1 signatures", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("WRITE", (call) => executed(call, "false", 1));
  assert.equal(await send(fake), "true");
});

await test("the receipt of another session is not ours", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("WRITE", (call) => executed({ ...call, session: call.session === 1 ? 2 : 1 }));
  assert.equal(await send(fake), "NumberTakenError");
});

await test("a receipt needs an outcome", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("WRITE", async (call) => ({ receipt: (await executed(call, "false")).receipt }));
  assert.equal(await send(fake), "true");
});

await test("the receipt of another operation is not ours", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("WRITE", (call) => executed({ ...call, op: btoa("other") }));
  assert.equal(await send(fake), "NumberTakenError");
});

await test("a late response needs a new confirmation", async (t) => {
  const fake = new FakeCluster(t);
  let now = Date.now();
  t.mock.method(Date, "now", () => now);
  fake.lie("WRITE", (call) => {
    now += 5000;
    return executed(call);
  });

  assert.equal(await send(fake, 1), "true");
  assert.deepEqual(fake.calls.slice(-2).flat(), [0, "WRITE", 0, "NUMBERS"]);
});

await test("only a quorum confirms the members", async (t) => {
  const cluster = new FakeCluster(t).connect({ relays: 1 });
  t.mock.method(Date, "now", () => 1000);
  const question = newQuestion(Subject.PROGRESS, "shop");
  const call = { ...(await encodeQuestion(question, cluster.members.cluster)), subject: "SUBJECT_PROGRESS" };
  for (const signers of [2, 3]) {
    const response = parse({ answer: answer(call, u64(NEXT), Array<number>(signers).fill(BATCH)) });
    await cluster.answerIn(response, question, "answer", t.signal, Date.now());
    assert.equal(cluster.confirmed, signers === 3);
  }
});

await test("one signature does not close a number", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("WRITE", refusing("OUT_OF_RANGE"));
  fake.lie("OUTCOME", answering(u8(0), [BATCH]));
  assert.equal(await send(fake), "true");
});

await test("only a quorum can refuse a number as used", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("WRITE", refusing("ALREADY_EXISTS"), [0, 1]);
  assert.equal(await send(fake), "true");
  fake.lie("WRITE", refusing("ALREADY_EXISTS"), [2]);
  assert.equal(await send(fake), "NumberTakenError");
});

await test("relays cannot refuse a number as used", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("WRITE", refusing("ALREADY_EXISTS"), ALL);
  assert.equal(await send(fake, 4), "UnknownOutcomeError");
});

await test("any other refusal leaves the outcome unknown", async (t) => {
  const fake = new FakeCluster(t);
  for (const code of ["OUT_OF_RANGE", "PERMISSION_DENIED", "INVALID_ARGUMENT"]) {
    fake.calls.length = 0;
    fake.lie("WRITE", refusing(code), ALL);
    assert.equal(await send(fake), "UnknownOutcomeError", code);
  }
});

await test("one signer cannot raise or lower since", async (t) => {
  const fake = new FakeCluster(t);
  for (const batch of [2 ** 40, 0]) {
    fake.lie("NUMBERS", answering(new Uint8Array(16), [batch, BATCH, BATCH]));
    fake.lie("PROGRESS", answering(u64(NEXT), [batch, BATCH, BATCH]));
    assert.equal((await fake.writer(1).sign(OP, undefined, t.signal)).since, BATCH);
  }
});

await test("a stale answer does not lower since", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("PROGRESS", answering(u64(NEXT), [1, 1]));
  assert.equal((await fake.writer(1).sign(OP, undefined, t.signal)).since, BATCH);
});

await test("one signature does not raise the next number", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("PROGRESS", answering(u64(NEXT + 5000), [BATCH]));
  assert.ok((await fake.writer().submit(OP, undefined, { check: false }, t.signal)).number < NEXT + 5000);
});

await test("a key's record needs a quorum", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("KEY", answering(toBytes("false"), [BATCH, BATCH]));
  assert.equal((await askAbout(fake.writer(), "key", t.signal)).text, "");
});

await test("every question has a new nonce", async (t) => {
  const fake = new FakeCluster(t);
  let first: Call | undefined;
  fake.lie("READ", (call) => ({ answer: answer((first ??= call), OP) }));
  const cluster = fake.connect();
  await fake.read(cluster);
  await assert.rejects(fake.read(cluster), VerificationError);
});

await test("an earlier epoch is refused", async (t) => {
  const fake = new FakeCluster(t);
  const proofs = chain([proof(1)]);
  fake.lie("READ", (call) => ({ answer: { ...answer(call, OP, undefined, FOUNDERS, 1), chain: proofs } }));
  const cluster = fake.connect();
  await fake.read(cluster);
  await assert.rejects(fake.read(cluster, 1), VerificationError);
});

await test("an old proof does not lead back to a retired key", async (t) => {
  const fake = new FakeCluster(t);
  const proofs = chain([proof(1)]);
  fake.lie("READ", (call) => ({ answer: { ...answer(call, OP, undefined, FOUNDERS, 1), chain: proofs } }));
  await assert.rejects(fake.read(fake.connect({ keys: "abce" })), VerificationError);
});
