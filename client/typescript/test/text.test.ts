// Tests that stored bytes become text only if storing that again would give the same bytes.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { concat, sized, toBase64, toBytes, u32, u64, u8 } from "../src/encoding.js";
import { PageState } from "../src/feed.js";
import { type ApplicationError, verifyAnswer } from "../src/index.js";
import { ALL, answering, executed, FakeCluster, page } from "./support/fakes.js";

const LATIN1 = Uint8Array.of(0x4d, 0xfc, 0x6c, 0x6c);
const naming = (instead: string) => ({ name: "TypeError", message: new RegExp(`not UTF-8.*use ${instead}$`) });

/** Returns a client whose every read in the JSON form finds one value. */
function finding(t: TestContext, value: Uint8Array) {
  const fake = new FakeCluster(t);
  const result = { status: "OK", keys: ["k"], values: [{ base64: toBase64(value) }] };
  fake.lie("READ", answering(toBytes(JSON.stringify(result))), ALL);
  return fake.client();
}

await test("get fails on bytes that are not UTF-8", async (t) => {
  const client = finding(t, LATIN1);
  await assert.rejects(client.get("k"), naming("getBytes"));
  assert.deepEqual(await client.getBytes("k"), LATIN1);
});

await test("a byte order mark and a stored replacement character survive", async (t) => {
  const text = "\ufeffa\ufffd";
  const client = finding(t, toBytes(text));
  assert.deepEqual([await client.get("k"), (await client.page("", { values: true })).values], [text, [text]]);
});

await test("a page and an atomic operation give such values only as bytes", async (t) => {
  const client = finding(t, LATIN1);
  for (const found of [await client.page("", { values: true }), await client.atomic([{ op: "get", key: "k" }])]) {
    assert.throws(() => found.values, naming("valueBytes"));
    assert.deepEqual(found.valueBytes, [LATIN1]);
    assert.doesNotThrow(() => JSON.stringify(found));
  }
});

await test("such a result has no text, even if it is a refusal or was saved", async (t) => {
  const fake = new FakeCluster(t);
  const client = fake.client({}, { rulesVersion: 8 }); // These rules have no groups.
  fake.lie("READ", answering(LATIN1), ALL);
  const answer = await client.read("get k");
  for (const found of [answer, await verifyAnswer(client.config, answer.proof)]) {
    assert.throws(() => found.text, naming("result"));
    assert.deepEqual(found.result, LATIN1);
  }

  fake.lie("WRITE", (call) => executed(call, concat([toBytes("MISMATCH "), LATIN1])), ALL);
  const receipt = await client.submit("cas k a b", { check: false });
  assert.throws(() => receipt.text, naming("result"));
  await assert.rejects(client.submit("cas k a b"), ({ outcome }: ApplicationError) => {
    assert.throws(() => outcome.text, naming("result"));
    return true;
  });
});

await test("a mirror gives such a key as a list does, and such a value only as bytes", async (t) => {
  const fake = new FakeCluster(t);
  const entries = [u8(PageState.ENTRIES), u64(9), new Uint8Array(16), u8(0), sized(""), u32(1)];
  fake.lie("POSITION", answering(page(PageState.IDLE, 10)), ALL);
  fake.lie("STATE", answering(concat([...entries, sized(LATIN1), sized(LATIN1)])), ALL);

  const mirror = fake.client().mirror();
  await mirror.next();
  const { value: put } = await mirror.next();
  assert.ok(put?.type === "put");
  assert.deepEqual([put.key, put.valueBytes], ["M\udcfcll", LATIN1]);
  assert.throws(() => put.value, naming("valueBytes"));
});
