// Tests which epochs and members a client believes. A capital letter stands for a replica that has no vote yet.

import assert from "node:assert/strict";
import { test } from "node:test";

import { encodeQuestion, newQuestion, Subject } from "../src/answer.js";
import type { Cluster } from "../src/cluster.js";
import { u64 } from "../src/encoding.js";
import { VerificationError } from "../src/errors.js";
import { Members } from "../src/members.js";
import { parseProof } from "../src/proof.js";
import { assemble, change, fileOf, type Parts } from "./support/epochs.js";
import { answer, answering, BATCH, chain, endpoint, FakeCluster, FOUNDERS, ID, NEXT } from "./support/fakes.js";
import { keyOf, parse, proof } from "./support/fakes.js";

/** Returns the epoch to which some proofs lead a file, or "forged" if they are refused. */
async function reached(file: string, ...proofs: Parts[]): Promise<number | "forged"> {
  try {
    return (await Members.of(fileOf(file)).follow(proofs.map(assemble), Infinity)).epoch;
  } catch (error) {
    if (error instanceof VerificationError) return "forged";
    throw error;
  }
}

/** Has a client verify an answer that needs only f+1 signatures, with one signature for each of the batches. */
async function hear(cluster: Cluster, epoch: number, batches: number[], proofs: Uint8Array[] = []) {
  const question = newQuestion(Subject.PROGRESS, "shop");
  const call = { ...(await encodeQuestion(question, ID)), subject: "SUBJECT_PROGRESS" };
  const signed = { ...answer(call, u64(NEXT), batches, FOUNDERS, epoch), chain: chain(proofs) };
  return cluster.answerIn(parse({ answer: signed }), question, "answer", new AbortController().signal, Date.now());
}

await test("genuine votes prove no other members", async () => {
  const genuine = change(1, "abcd", "abce", "abc");
  const invented = change(1, "abcd", "wxyz", "");
  const forgeries = {
    "another epoch": { ...genuine, after: invented.after },
    "another epoch and state": { ...invented, votes: genuine.votes },
    "another previous epoch": { ...genuine, before: change(1, "abcD", "abce", "").before },
  };

  assert.equal(await reached("abcd", genuine), 1);
  for (const [name, forged] of Object.entries(forgeries)) {
    assert.equal(await reached("abcd", forged), "forged", name);
    assert.equal(await Members.of(fileOf("abcd")).isConsistent(parseProof(assemble(forged))), false, name);
  }
});

await test("a voter counts once in a proof", async () => {
  assert.equal(await reached("abcd", change(1, "abcd", "wxyz", "aaa")), "forged");
});

await test("retired keys below a quorum forge no epoch", async () => {
  // The forger has f+1 of the file's keys, and claims that the others have just replaced its own.
  assert.equal(await reached("abcd", change(1, "xycd", "abcd", "xycd")), 0);
  // It claims that the others had no vote.
  assert.equal(await reached("abcd", change(1, "ABcd", "wxyz", "cd")), 0);
});

await test("a file may list a newcomer as a voter", async () => {
  assert.equal(await reached("abcde", change(1, "abcdE", "abcde", "abc")), 1);
});

await test("a forger cannot lower the quorum of a proved epoch", async () => {
  const grown = change(1, "abcd", "abcde", "abc");
  assert.equal(await reached("abcd", grown, change(2, "abcde", "vwxyz", "abcd")), 2);
  assert.equal(await reached("abcd", grown, change(2, "abcdE", "vwxyz", "abc")), 1);
});

await test("a forger cannot give a newcomer a vote", async () => {
  const added = change(1, "abcd", "abcdE", "abc");
  assert.equal(await reached("abcd", added, change(2, "abcdE", "vwxyz", "abc")), 2);
  assert.equal(await reached("abcd", added, change(2, "abcDe", "vwxyz", "abe")), 1);
});

await test("a proof needs a quorum of the voters that it names", async () => {
  assert.equal(await reached("abcde", change(1, "abcde", "vwxyz", "abc")), "forged");
});

await test("a saved proof from before a seal leads nowhere", async () => {
  const saved = parse({ epoch: 1, chain: chain([assemble(change(1, "abcd", "abce", "abc"))]) });
  const lastKeyFrom = async (epoch: number) =>
    (await Members.of({ ...fileOf("abcd"), epoch }).followSaved(saved)).replicas[3]?.key;
  assert.deepEqual([await lastKeyFrom(0), await lastKeyFrom(1)], [keyOf("e"), keyOf("d")]);
});

await test("a receipt's chain keeps every change of a key or a vote", () => {
  const members = Members.of(fileOf("abcd"));
  const isKept = (from: string, to: string) => members.changesVoters(parseProof(assemble(change(1, from, to, ""))));
  assert.deepEqual([isKept("abcd", "abce"), isKept("abcdE", "abcde"), isKept("abcd", "abcd")], [true, true, false]);
});

await test("an epoch without a proof needs a quorum", async (t) => {
  const cluster = new FakeCluster(t).connect({ relays: 1 });
  t.mock.method(Date, "now", () => 1000);
  await cluster.confirm(t.signal);

  await assert.rejects(hear(cluster, 1, [BATCH, BATCH]), VerificationError);
  assert.equal(cluster.confirmed, false);

  await hear(cluster, 1, [BATCH, BATCH, BATCH]);
  await hear(cluster, 1, [BATCH, BATCH]);
});

await test("an answer is refused if the members change while it is verified", async (t) => {
  const cluster = new FakeCluster(t).connect({ relays: 1 });
  const { members } = cluster;
  const verify = members.signatures.bind(members);
  t.mock.method(members, "signatures", async (...args: Parameters<typeof verify>) => {
    await hear(cluster, 1, [BATCH, BATCH], [proof(1)]);
    return verify(...args);
  });

  await assert.rejects(hear(cluster, 0, [BATCH, BATCH]), VerificationError);
  assert.equal(cluster.members.epoch, 1);
});

await test("a clock that is set back does not prolong a confirmation", async (t) => {
  const cluster = new FakeCluster(t).connect({ relays: 1 });
  let now = 100_000;
  t.mock.method(Date, "now", () => now);
  await cluster.confirm(t.signal);
  assert.equal(cluster.confirmed, true);

  now -= 60_000;
  assert.equal(cluster.confirmed, false);
});

await test("an answer by f+1 is followed by a confirmation", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("PROGRESS", answering(u64(NEXT), [BATCH, BATCH]));
  await fake.connect({ relays: 1 }).askAt(endpoint(0), newQuestion(Subject.PROGRESS, "shop"), t.signal);
  assert.deepEqual(fake.calls.flat(), [0, "PROGRESS", 0, "NUMBERS"]);
});

await test("any batch of a later epoch is the latest", async (t) => {
  const cluster = new FakeCluster(t).connect({ relays: 1 });
  await hear(cluster, 0, [BATCH, BATCH]);
  await hear(cluster, 1, [2, 2, 2]);
  assert.equal(cluster.executed, 2);

  cluster.reach(0, BATCH);
  assert.equal(cluster.executed, 2);
});

await test("the latest batch is given up only if a whole quorum is behind it", async (t) => {
  const fake = new FakeCluster(t);
  const cluster = fake.connect({ relays: 1 });
  const latestAfter = async (batches: number[]) => {
    fake.lie("NUMBERS", answering(new Uint8Array(16), batches));
    await cluster.confirm(t.signal);
    return cluster.executed;
  };

  assert.equal(await latestAfter([BATCH, BATCH, BATCH]), BATCH);
  assert.equal(await latestAfter([2, 2, BATCH]), BATCH);
  assert.equal(await latestAfter([2, 2, 2]), 2);
});
