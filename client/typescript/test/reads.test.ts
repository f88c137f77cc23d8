import assert from "node:assert/strict";
import { test } from "node:test";

import { concat, toBytes } from "../src/encoding.js";
import { AGAIN, answerIn, isKvWrite, UNSUPPORTED, WRITES } from "../src/reads.js";

await test("no answer passes for a refusal", () => {
  for (const answer of ["", "red", "ERROR no such account"]) {
    assert.deepEqual(answerIn(toBytes(answer)), toBytes(answer));
  }
  for (const refusal of [WRITES, AGAIN, UNSUPPORTED]) {
    assert.equal(answerIn(refusal), undefined);
    assert.deepEqual(answerIn(concat([toBytes("ERROR pbft read: ="), refusal])), refusal);
  }
});

await test("the writes of kv are known", () => {
  const isWrite = (op: string) => isKvWrite(Buffer.from(op, "latin1"));
  for (const op of ["put k v", "delete k", "cas k \xfe \xff", "cas k a a b", ' {"op":"cas"}']) {
    assert.ok(isWrite(op), op);
  }
  for (const op of ["", "get put", "list ", "cas k a a", '{"op":"get","key":"put"}', "{put"]) {
    assert.ok(!isWrite(op), op);
  }
});
