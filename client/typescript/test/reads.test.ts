import assert from "node:assert/strict";
import { test } from "node:test";

import { concat, toBytes } from "../src/encoding.js";
import { RefusedError } from "../src/errors.js";
import { READ_AGAIN, READ_UNSUPPORTED, READ_WRITES } from "../src/phrases.js";
import { answerIn, isKvWrite } from "../src/reads.js";
import { ALL, answering, FakeCluster } from "./support/fakes.js";

await test("no answer passes for a refusal", () => {
  for (const answer of ["", "red", "ERROR no such account"]) {
    assert.deepEqual(answerIn(toBytes(answer)), toBytes(answer));
  }
  for (const refusal of [READ_WRITES, READ_AGAIN, READ_UNSUPPORTED].map(toBytes)) {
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

await test("the advice about a write suits the call", async (t) => {
  // The file does not name the application, so only the replicas can tell that it is not kv.
  const fake = new FakeCluster(t);
  const client = fake.client({}, { stateMachine: "", rulesVersion: 6 });
  const declined = new RefusedError("FAILED_PRECONDITION", "no");
  const writes = answering(toBytes(READ_WRITES));
  fake.stamina = Infinity;
  fake.lie("READ", (call) => (atob(call.op).startsWith("\0") ? writes(call) : declined), ALL);

  await assert.rejects(client.read("op"), /use submit/);
  await assert.rejects(client.get("a"), /--app kv/);
  await assert.rejects(client.list(), /--app kv/);
  await assert.rejects(client.page(), /--app kv/);
  await assert.rejects(client.atomic([{ op: "get", key: "a" }]), /--app kv/);
});
