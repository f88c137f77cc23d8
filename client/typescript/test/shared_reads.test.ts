// Tests how concurrent gets share a question, against a store in memory.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { fromBase64, toBytes, toText } from "../src/encoding.js";
import { RefusedError } from "../src/errors.js";
import type { Data } from "../src/kv.js";
import { ALL, answer, type Call, chain, endpoint, FOUNDERS, proof } from "./support/fakes.js";
import { range, SteppedCluster, watch } from "./support/steps.js";

const opOf = (call: Call) => toText(fromBase64(call.op));
const isShared = (call: Call) => opOf(call).startsWith('{"op":"atomic"');
const keysIn = (call: Call) => (JSON.parse(opOf(call)) as { steps: { key: Data }[] }).steps.map(({ key }) => key);
const signing = (call: Call, result: string) => ({ answer: answer(call, toBytes(result)) });
const declined = new RefusedError("FAILED_PRECONDITION", "order it");

/** Returns a cluster in which each key has itself as its value, except for "absent". */
function store(t: TestContext, shared?: (call: Call) => object): SteppedCluster {
  return new SteppedCluster(t, "READ", (call) => {
    if (!isShared(call))
      return signing(call, opOf(call).includes("absent") ? "NOT_FOUND" : opOf(call).slice("get ".length));
    const values = keysIn(call).map((key) => (key === "absent" ? null : key));
    return shared?.(call) ?? signing(call, JSON.stringify({ status: "OK", values }));
  });
}

await test("concurrent gets share a question, and no timer delays them", async (t) => {
  const fake = store(t);
  const client = fake.client();
  assert.equal(await client.get("absent"), undefined);
  assert.deepEqual(await Promise.all(["a", "absent", "b c"].map((key) => client.get(key))), ["a", undefined, "b c"]);
  assert.deepEqual(fake.seen.map(keysIn), [["absent"], ["a", "absent", "b c"]]);
});

await test("a question has at most 100 keys and 4 KiB", async (t) => {
  const fake = store(t);
  const client = fake.client();
  const getAll = async (keys: Uint8Array[]) => {
    fake.seen.length = 0;
    const all = watch(Promise.all(keys.map((key) => client.getBytes(key))));
    await fake.pass();
    assert.deepEqual(all.value, keys);
    assert.deepEqual(fake.seen.flatMap(keysIn).length, keys.length);
  };

  await getAll(range(250).map(toBytes));
  assert.deepEqual(
    fake.seen.map((call) => keysIn(call).length),
    [100, 100, 50],
  );

  // Each of these keys grows when it is encoded.
  for (const filler of [toBytes('"'), toBytes("€"), Uint8Array.of(255)]) {
    await getAll(range(60).map((i) => Uint8Array.from([...toBytes(i), ...range(80).flatMap(() => [...filler])])));
    const largest = Math.max(...fake.seen.map(({ op }) => fromBase64(op).length));
    assert.ok(largest <= 4096 && largest > 3700, `a question has ${largest} bytes`);
  }
});

await test("a get never joins a question that has been sent", async (t) => {
  let value = "old";
  const fake = store(t, (call) => signing(call, JSON.stringify({ status: "OK", values: [value] })));
  const client = fake.client();
  fake.holding = true;
  const before = client.get("a");
  await fake.pass();

  value = "new";
  const after = client.get("a");
  await fake.pass();
  fake.release();
  assert.deepEqual([await before, await after], ["old", "new"]);
});

await test("two gets of one key share a step, but no buffer", async (t) => {
  const fake = store(t);
  const client = fake.client();
  const [first, second] = await Promise.all([client.getBytes("a"), client.getBytes("a")]);
  first?.fill(0);
  assert.deepEqual(second, toBytes("a"));
  assert.deepEqual(fake.seen.map(keysIn), [["a"]]);
});

await test("a repeated key does not shift the values of later ones", async (t) => {
  const client = store(t).client();
  const keys = ["a", "a", "b", "c"];
  assert.deepEqual(await Promise.all(keys.map((key) => client.get(key))), keys);
});

await test("a get waits for slow questions for at most 20 ms", async (t) => {
  const fake = store(t);
  const client = fake.client();
  fake.holding = true;
  for (const key of range(4)) {
    watch(client.get(key));
    await fake.pass();
  }
  assert.deepEqual(fake.seen.map(keysIn), [["0"], ["1"]]);

  await fake.pass(20);
  assert.deepEqual(fake.seen.map(keysIn), [["0"], ["1"], ["2", "3"]]);
});

await test("a shared question is never ordered", async (t) => {
  const fake = store(t, () => declined);
  const client = fake.client();
  const all = watch(Promise.all([client.get("a"), client.get("b")]));
  await fake.pass();
  assert.deepEqual(fake.asked("WRITE"), []);
  assert.deepEqual(all.value, ["a", "b"]);
});

await test("gets that go singly do not hold up later ones", async (t) => {
  const fake = store(t);
  const client = fake.client();
  const usual = fake.respond;
  fake.respond = (call) => (isShared(call) ? declined : new Promise(() => undefined));
  for (const key of range(100)) watch(client.get(key));
  await fake.pass();

  fake.respond = usual;
  const later = watch(client.get("a"));
  await fake.pass();
  assert.equal(later.value, "a");
});

await test("gets go singly after an error, or a result with the wrong count", async (t) => {
  const fake = store(t);
  const client = fake.client();
  const usual = fake.respond;
  const counts = [["x"], ["x", "y", "z"]].map((values) => JSON.stringify({ status: "OK", values }));
  for (const result of ["ERROR steps[1]: the values exceed the limit", "ERROR permission denied", ...counts]) {
    fake.respond = (call) => (isShared(call) ? signing(call, result) : usual(call));
    assert.deepEqual(await Promise.all([client.get("a"), client.get("absent")]), ["a", undefined]);
    assert.deepEqual(fake.seen.splice(0).map(isShared), [true, false, false, false]);
  }
});

await test("one liar cannot stop gets from sharing", async (t) => {
  const fake = store(t);
  const client = fake.client();
  const tooNew = toBytes('ERROR field "steps": no operation has it');
  for (const lie of [() => declined, (call: Call) => ({ answer: answer(call, tooNew, [9]) })]) {
    fake.lie("READ", lie);
    assert.deepEqual(await Promise.all([client.get("a"), client.get("b")]), ["a", "b"]);
  }
  assert.deepEqual(fake.seen.map(isShared), [true, true]);
});

await test("a declined question does not wait for a relay that is down", async (t) => {
  const fake = store(t, () => declined);
  const client = fake.client({ urls: [endpoint(0).url, endpoint(1).url] });
  fake.lie("READ", () => new Promise(() => undefined), [1]);
  const all = watch(Promise.all([client.get("a"), client.get("b")]));
  for (const time of [1000, 50]) await fake.pass(time);
  assert.deepEqual(all.value, ["a", "b"]);
});

await test("one caller's deadline, cancellation or bad key fails no other", async (t) => {
  const fake = store(t);
  const client = fake.client();
  const cancel = new AbortController();
  fake.holding = true;
  const hasty = [client.get("a", { timeout: 5 }), client.get("b", { signal: cancel.signal }), client.get("")].map(
    watch,
  );
  const patient = client.get("c");
  await fake.pass(5);
  cancel.abort();
  await fake.pass(100);

  assert.deepEqual(
    hasty.map(({ error }) => error?.name),
    ["UnavailableError", "UnavailableError", "ConfigError"],
  );
  assert.match(hasty[0]?.error?.message ?? "", /within 5 ms; https:.*it has not answered/);
  fake.release();
  assert.equal(await patient, "c");
  assert.equal(fake.seen.length, 1);
});

await test("a question ends when no caller is left, or the client is closed", async (t) => {
  const fake = store(t, () => new RefusedError("UNAVAILABLE", "no"));
  for (const close of [false, true]) {
    const client = fake.client();
    const gets = range(2).map((key) => watch(client.get(key, { timeout: close ? Infinity : 100 })));
    await fake.pass(close ? 0 : 100);
    if (close) client.close();
    await fake.pass();
    assert.ok(gets.every(({ error }) => error?.name === "UnavailableError"));

    const asked = fake.seen.length;
    await fake.pass(1500);
    assert.equal(fake.seen.length, asked);
  }
});

await test("older rules and other applications get the text form", async (t) => {
  const fake = store(t);
  for (const file of [{ rulesVersion: 7 }, { stateMachine: "ledger" }]) {
    const client = fake.client({}, file);
    assert.deepEqual(await Promise.all([client.get("a"), client.get("b")]), ["a", "b"]);
  }
  assert.ok(!fake.seen.some(isShared));
});

await test("sharing follows the cluster's rules, whatever the file says", async (t) => {
  const fake = store(t, (call) => signing(call, 'ERROR field "steps": no operation has it'));
  const clients = [fake.client({}, { rulesVersion: 8 }), fake.client({}, { rulesVersion: 7 })];
  for (const client of clients) for (const key of range(2)) assert.equal(await client.get(key), key);
  assert.deepEqual(fake.seen.splice(0).map(isShared), [true, false, false, false, false]);

  const raised = { chain: chain([proof(1, { rules: 8 })]) };
  fake.respond = (call) => {
    const result = toBytes(isShared(call) ? '{"status":"OK","values":["x"]}' : "x");
    return { answer: { ...answer(call, result, undefined, FOUNDERS, 1), ...raised } };
  };
  fake.lie("NUMBERS", fake.respond, ALL);
  for (const client of clients) for (const key of range(2)) assert.equal(await client.get(key), "x");
  assert.deepEqual(fake.seen.map(isShared), [false, true, false, true]);
});
