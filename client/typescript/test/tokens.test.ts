// Tests which token proves a client's key to whom.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { newQuestion, Subject } from "../src/answer.js";
import { Cluster } from "../src/cluster.js";
import { rawKey } from "../src/crypto.js";
import type { Endpoint } from "../src/transport.js";
import { type Call, configOf, endpoint, FOUNDERS, honest, KEY, keyOf, parse } from "./support/fakes.js";

/** Returns a function that asks a question, and returns the tokens in its header and in its body. */
function asker(t: TestContext) {
  let sent: { header: string | undefined; body: string | undefined };
  const post = async (to: Endpoint, _path: string, text: string) => {
    const call = JSON.parse(text) as Call & { token?: string };
    sent = { header: to.authorization, body: call.token };
    return parse(await honest(call));
  };
  const transport = { post, get: () => assert.fail(), close: () => undefined };
  const cluster = new Cluster({ config: configOf(FOUNDERS), key: KEY }, "shop", transport);
  t.after(() => cluster.close());

  return async (to: Endpoint) => {
    await cluster.askAt(to, newQuestion(Subject.READ, "op"), t.signal);
    return sent;
  };
}

await test("each replica gets a token of its own, which is replaced after ten seconds", async (t) => {
  let now = Date.now();
  t.mock.method(Date, "now", () => now);
  const ask = asker(t);
  const askReplica = async (name: string) => {
    const { header = "", body } = await ask({ ...endpoint(0), key: keyOf(name) });
    const token = Buffer.from(header.replace("Bearer pbft1.", ""), "base64url");
    assert.deepEqual([token.subarray(32, 64), body], [Buffer.from(rawKey(keyOf(name))), undefined]);
    return header;
  };

  const first = await askReplica("a");
  await askReplica("b");
  now += 9999;
  assert.equal(await askReplica("a"), first);
  now += 1;
  assert.notEqual(await askReplica("a"), first);
});

await test("a relay or a stranger gets a token only for its question", async (t) => {
  const ask = asker(t);
  const [first, second] = [await ask(endpoint(0)), await ask(endpoint(0))];
  assert.equal(first.header, undefined);
  assert.notEqual(first.body, second.body);
});

await test("a write shows a token to a replica, but not to a relay", async (t) => {
  const shown: boolean[] = [];
  const post = (to: Endpoint) => {
    shown.push(to.authorization !== undefined);
    return Promise.reject(new Error("no answer"));
  };
  const transport = { post, get: () => assert.fail(), close: () => undefined };
  const cluster = new Cluster({ config: configOf(FOUNDERS), key: KEY }, "shop", transport);
  t.after(() => cluster.close());

  for (const to of [{ ...endpoint(0), key: keyOf("a") }, endpoint(0)]) {
    await assert.rejects(cluster.post(to, "/v1/submit", {}, t.signal), /no answer/);
  }
  assert.deepEqual(shown, [true, false]);
});
