// Tests what the signatures on an answer or a receipt prove.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Subject, SUBJECTS } from "../src/answer.js";
import { toBase64, u8 } from "../src/encoding.js";
import { PageState } from "../src/feed.js";
import { VerificationError, verifyAnswer, verifyReceipt } from "../src/index.js";
import { answer, BATCH, configOf, digest, FOUNDERS, ID, receipt } from "./support/fakes.js";

const FILE = configOf(FOUNDERS);
const OP = btoa("op");

function savedAnswer(subject: number, result: Uint8Array, batches: number[]): string {
  const call = { subject: SUBJECTS[subject] ?? "", op: OP, nonce: toBase64(new Uint8Array(16)) };
  return JSON.stringify(answer(call, result, batches));
}

function receiptOf(result: string, kind = "REQUEST_KIND_OPERATION") {
  return receipt({ client: "shop", number: 1, op: OP, kind }, result);
}

/** Returns a receipt in which the digest of the result has taken its place. */
function withTombstone(result: string) {
  const tombstone = { digest: toBase64(digest("value", Buffer.from(result))) };
  return { ...receiptOf(result), result: "", tombstone };
}

await test("f+1 signatures prove a page only if it stays true", async () => {
  const accepted = [];
  for (const name of ["LOG", "EVENTS", "CHANGES", "STATE", "POSITION", "WRITES"] as const) {
    for (const [state, code] of Object.entries(PageState)) {
      try {
        await verifyAnswer(FILE, savedAnswer(Subject[name], u8(code), [BATCH, BATCH]));
        accepted.push(`${name} ${state}`);
      } catch (error) {
        assert.ok(error instanceof VerificationError);
      }
    }
  }

  const lasting = ["LOG ENTRIES", "EVENTS ENTRIES", "CHANGES ENTRIES", "CHANGES GAP", "STATE ENTRIES"];
  assert.deepEqual(accepted, [...lasting, "POSITION ENTRIES", "WRITES ENTRIES"]);
});

await test("no signer can raise an answer's batch, whatever its index", async () => {
  for (const liar of [0, 1, 2]) {
    const batches = [BATCH, BATCH, BATCH].with(liar, 2 ** 40);
    assert.equal((await verifyAnswer(FILE, savedAnswer(Subject.READ, ID, batches))).batch, BATCH);
  }
});

await test("a result beside a tombstone is refused", async () => {
  const gone = withTombstone("true");
  assert.equal((await verifyReceipt(FILE, JSON.stringify(gone))).result, undefined);
  await assert.rejects(verifyReceipt(FILE, JSON.stringify({ ...gone, result: btoa("false") })), VerificationError);
});

await test("a receipt proves a read only if it holds the application's answer", async () => {
  const read = (signed: object) => verifyAnswer(FILE, JSON.stringify(signed));
  const ordered = (result: string) => read(receiptOf(result, "REQUEST_KIND_READ"));

  assert.equal((await ordered("true")).text, "true");
  assert.equal((await ordered("ERROR pbft read: =ERROR pbft read: a value")).text, "ERROR pbft read: a value");
  assert.equal((await read(receiptOf("ERROR pbft read: =a value"))).text, "ERROR pbft read: =a value");
  await assert.rejects(ordered("ERROR pbft read: the batch is full"), VerificationError);
  await assert.rejects(read(withTombstone("true")), VerificationError);
});
