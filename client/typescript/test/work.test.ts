// Tests that no response makes the event loop work for long, and that long chains of genuine proofs still work.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setImmediate } from "node:timers/promises";

import { Reader, toBytes } from "../src/encoding.js";
import { VerificationError } from "../src/errors.js";
import { Lineage } from "../src/lineage.js";
import { Members } from "../src/members.js";
import { Message } from "../src/message.js";
import { Pacer } from "../src/pacer.js";
import { chainSteps } from "../src/proof.js";
import { answer, chain, configOf, FakeCluster, FOUNDERS, parse, proof, receipt } from "./support/fakes.js";

/** Two proofs with this much padding make a step. */
const padding = 30_000;
const STRANGERS = { before: "wxyz", after: "wxyz" };

const genuine = (count: number) => Array.from({ length: count }, (_, i) => proof(i + 1, { padding }));
const newLineage = () => new Lineage(Members.of(configOf(FOUNDERS)), 0, new Pacer());

function show(fake: FakeCluster, proofs: Uint8Array[], epoch: number, keys = FOUNDERS): void {
  const encoded = chain(proofs);
  fake.lie("READ", (call) => ({ answer: { ...answer(call, toBytes(""), undefined, keys, epoch), chain: encoded } }));
}

/**
 * Makes every rest last one turn of the event loop, and returns a function that says how many proofs have been decoded.
 * Each has three lists: two of settings, and the votes.
 */
function countParsed(t: TestContext): () => number {
  t.mock.method(globalThis, "setTimeout", (wake: () => void) => void setImmediate().then(wake));
  const { mock } = t.mock.method(Reader.prototype, "list");
  return () => mock.callCount() / 3;
}

/** Returns the most proofs that were decoded while nothing else could run. */
async function mostInOneTurn(parsed: () => number, work: Promise<unknown>): Promise<number> {
  let most = 0;
  for (let done = false; !done;) {
    const before = parsed();
    done = await Promise.race([work.then(() => true), setImmediate(false)]);
    most = Math.max(most, parsed() - before);
  }
  return most;
}

await test("junk chains are read one step at a time", async (t) => {
  const fake = new FakeCluster(t);
  show(fake, Array<Uint8Array>(10).fill(proof(1, { ...STRANGERS, padding })), 1);
  const cluster = fake.connect({ relays: 1 });
  const parsed = countParsed(t);
  const reads = Promise.all(Array.from({ length: 4 }, () => fake.read(cluster)));
  assert.ok((await mostInOneTurn(parsed, reads)) <= 2);
  assert.deepEqual([parsed(), cluster.members.epoch], [40, 0]);
});

await test("proofs that are not needed are not decoded", async (t) => {
  const fake = new FakeCluster(t);
  const cluster = fake.connect({ relays: 1 });
  const parsed = countParsed(t);
  for (const [epoch, proofs] of [[toBytes("junk")], genuine(1), genuine(3)].entries()) {
    show(fake, proofs, epoch);
    await assert.doesNotReject(fake.read(cluster));
    assert.equal(parsed(), epoch);
  }
});

await test("a long chain is followed across attempts", async (t) => {
  const fake = new FakeCluster(t);
  show(fake, [...genuine(19), proof(20, { after: "abce", padding })], 20, "abce");
  const cluster = fake.connect({ relays: 1 });
  const parsed = countParsed(t);
  const attempt = new AbortController();
  const abandoned = assert.rejects(fake.read(cluster, 0, attempt.signal));
  while (parsed() < 10) await setImmediate();
  attempt.abort();
  await abandoned;
  assert.equal(cluster.members.epoch, parsed());

  await fake.read(cluster);
  assert.deepEqual([cluster.members.chain.length, parsed()], [20, 20]);
});

await test("a current file skips the proofs that lead to it", async (t) => {
  const fake = new FakeCluster(t);
  show(fake, [...genuine(5), proof(6, { after: "abce" }), proof(7, { before: "abce", after: "abcf" })], 7, "abcf");
  const cluster = fake.connect({ relays: 1, keys: "abce" });
  await fake.read(cluster);
  assert.equal(cluster.members.epoch, 7);
});

await test("a proof that is kept does not keep the rest of its chain", async (t) => {
  const fake = new FakeCluster(t);
  show(fake, [proof(1), proof(9, { padding })], 1);
  const cluster = fake.connect({ relays: 1 });
  await fake.read(cluster);
  assert.equal(cluster.members.chain[0]?.encoded.buffer.byteLength, proof(1).length);
});

await test("earlier proofs are checked in steps, and only once", async (t) => {
  const lineage = newLineage();
  await lineage.hear("a", 10, chain(genuine(10)), t.signal);
  const parsed = countParsed(t);
  const calls = Promise.all(Array.from({ length: 3 }, () => lineage.encode(10, false, t.signal)));
  assert.ok((await mostInOneTurn(parsed, calls)) <= 2);
  assert.deepEqual([(await calls)[0] === chain(genuine(10)), parsed()], [true, 10]);
});

await test("a source has one claim for each real epoch", async (t) => {
  const lineage = newLineage();
  const forged = [1, 2, 3].flatMap((number) => [2, 3, 4].map((padding) => proof(number, { signers: "wxy", padding })));
  const parsed = countParsed(t);
  await lineage.hear("a", 2, chain(forged), t.signal);
  assert.deepEqual([await lineage.encode(2, false, t.signal), parsed()], ["", 2]);
});

await test("one source cannot add to the chain that others show", async (t) => {
  const lineage = newLineage();
  await lineage.hear("a", 1, chain([proof(1, STRANGERS)]), t.signal);
  for (const source of "bc") await lineage.hear(source, 1, chain([proof(1)]), t.signal);
  assert.equal(await lineage.encode(1, false, t.signal), chain([proof(1)]));
});

await test("a pacer rests for as long as it has worked", async (t) => {
  const fake = new FakeCluster(t);
  const { mock: timers } = t.mock.method(globalThis, "setTimeout");
  const pacer = new Pacer();
  for (const took of [25, 0, 0]) await pacer.run(1, t.signal, () => (fake.now += took));
  const rests = timers.calls.map((call) => call.arguments[1]);
  assert.deepEqual(rests, [25]);
});

await test("a chain is decoded only as far as it is read", () => {
  const proofs = Array.from({ length: 6 }, (_, i) => new Uint8Array(33_000 + i).fill(i));
  const grouped = Array.from(chainSteps(chain(proofs)), (step) => step.proofs);
  assert.deepEqual(grouped, [proofs.slice(0, 2), proofs.slice(2, 4), proofs.slice(4)]);

  const steps = chainSteps(chain(proofs).slice(0, -8) + "!".repeat(8));
  assert.doesNotThrow(() => steps.next());
  assert.throws(() => [...steps], VerificationError);
});

await test("no proof makes a step large", () => {
  assert.throws(() => chainSteps(chain([new Uint8Array(200_000)])).next(), VerificationError);
});

/** Returns how many signatures a client checks if it gets a document as the receipt of request 1 of shop. */
async function verifications(fake: FakeCluster, document: object): Promise<number> {
  const { mock } = fake.t.mock.method(Message.prototype, "bytes");
  const response = parse({ receipt: document });
  await assert.rejects(fake.connect({ relays: 1 }).receiptIn(response, { client: "shop", number: 1 }, fake.t.signal));
  const count = mock.calls.filter((call) => call.arguments[0] === "signature").length;
  mock.restore();
  return count;
}

await test("at most one signature of each replica is checked", async (t) => {
  const fake = new FakeCluster(t);
  const document = receipt({ client: "shop", number: 1, op: "" }, "");
  const distinct = Array.from({ length: 64 }, (_, replica) => ({ replica }));
  assert.equal(await verifications(fake, { ...document, signatures: distinct }), 4);
  assert.equal(await verifications(fake, { ...document, signatures: distinct.map(() => ({ replica: 0 })) }), 0);
});

await test("no signature is checked for another client", async (t) => {
  assert.equal(await verifications(new FakeCluster(t), receipt({ client: "other", number: 1, op: "" }, "")), 0);
});

await test("many or nested values are refused", () => {
  for (const value of [`[${"0,".repeat(5000)}0]`, "[".repeat(5000) + "]".repeat(5000)]) {
    assert.throws(() => Message.parse(`{"a":${value}}`), VerificationError);
  }
});

await test("only short texts may take more memory than their bytes", () => {
  const long = "A".repeat(20_000);
  assert.equal(parse({ a: long, b: "zoë" }).string("b"), "zoë");
  for (const value of [[{ b: `${long}€` }], { [`${long}€`]: 0 }]) {
    const text = JSON.stringify({ a: value });
    assert.throws(() => Message.parse(text), VerificationError);
    assert.throws(() => Message.parse(text.replace("€", "\\u20ac")), VerificationError);
  }
});
