// Tests how concurrent writes share a group, against endpoints that can sign anything. In a group, a write's result is
// its operation. Alone, its result is "true".

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { fromBase64, toBytes, u8 } from "../src/encoding.js";
import { NoProofError, RefusedError } from "../src/errors.js";
import { type ApplicationError, type Client, type ClientOptions, type Config } from "../src/index.js";
import { type UnknownOutcomeError, verifyAnswer } from "../src/index.js";
import { parseResponse } from "../src/transport.js";
import {
  ALL,
  answer,
  answering,
  BATCH,
  type Call,
  chain,
  configOf,
  endpoint,
  executed,
  FOUNDERS,
  groupExecuted,
  groupIn,
  honest,
  KEY,
  proof,
  receipt,
  type Respond,
} from "./support/fakes.js";
import { range, SteppedCluster, watch } from "./support/steps.js";

const refusing = (code: string) => () => new RefusedError(code, "no");
const sizeOf = (call: Call) => groupIn(call).requests.length;

function setUp(t: TestContext, options: Partial<ClientOptions> = {}, file: Partial<Config> = {}) {
  const fake = new SteppedCluster(t, "GROUP", honest);
  const singles: Call[] = [];
  fake.lie("WRITE", (call) => (singles.push(call), honest(call)), ALL);
  return { fake, singles, client: fake.client({ groupWrites: true, ...options }, file) };
}

/** Submits operations at once, and returns their results or the names of their errors, without letting time pass. */
async function submitAll(fake: SteppedCluster, client: Client, ops = ["a", "b"]) {
  const calls = ops.map((op) => watch(client.submit(op)));
  await fake.pass();
  return calls.map(({ value, error }) => value?.text ?? error?.name);
}

/** Has so many writes succeed that a client allows itself some hundreds in flight. */
async function warmUp(fake: SteppedCluster, client: Client): Promise<void> {
  await submitAll(fake, client, range(300));
  fake.seen.length = 0;
}

await test("concurrent writes share a group, and no timer delays them", async (t) => {
  const { fake, client, singles } = setUp(t);
  const lone = await client.submit("a");
  const { number } = lone;
  const fields = { client: "shop", number, kind: 1, op: toBytes("a"), result: toBytes("a"), text: "a" };
  assert.deepEqual(lone, { ...fields, batch: BATCH + 1, epoch: 0, signers: [0, 1] });
  assert.equal((await client.sign("a")).since, BATCH + 1);

  const pair = await Promise.all([client.submit("b"), client.submit("c", { idempotencyKey: "k" })]);
  assert.deepEqual(
    pair.map(({ text }) => text),
    ["b", "c"],
  );
  assert.deepEqual([fake.seen.map(sizeOf), singles], [[1, 2], []]);
});

await test("only the options group writes, and never chosen numbers or stored requests", async (t) => {
  const { fake, client } = setUp(t);
  const stored = await client.sign("a");
  const receipts = [
    client.send(stored),
    client.submit("b", { number: stored.number + 1 }),
    fake.client({ service: false }).submit("c"),
  ];
  assert.ok((await Promise.all(receipts)).every(({ proof }) => proof));
  assert.deepEqual(fake.seen, []);
});

await test("a write that goes alone has no proof either", async (t) => {
  const { fake, client } = setUp(t, {}, { rulesVersion: 8 });
  const receipt = await client.submit("a");
  assert.throws(() => receipt.proof, NoProofError);

  fake.lie("WRITE", (call) => executed(call, "ERROR no"), ALL);
  const error = (await client.put("a", "b").catch((error: unknown) => error)) as ApplicationError;
  assert.throws(() => error.outcome.proof, NoProofError);
  assert.deepEqual(fake.seen, []);
});

await test("a refusal by the application fails a grouped write", async (t) => {
  const { fake, client, singles } = setUp(t);
  fake.respond = (call) => groupExecuted(groupIn(call), { fixed: "ERROR no" });
  await assert.rejects(client.submit("a"), { name: "ApplicationError" });
  assert.deepEqual(singles, []);
});

await test("a group keeps to the limits on requests and bytes", async (t) => {
  const { fake, client, singles } = setUp(t);
  await warmUp(fake, client);
  assert.deepEqual(await submitAll(fake, client, range(300)), range(300));
  assert.deepEqual(new Set(fake.seen.splice(0).map(sizeOf)), new Set([256, 44]));

  // The client id, the session and the count take 20 bytes, and each request takes 25 more than its operation.
  const half = (262_042 - 20) / 2 - 25;
  await submitAll(fake, client, ["x".repeat(half), "x".repeat(half)]);
  await submitAll(fake, client, ["x".repeat(half), "x".repeat(half + 1)]);
  assert.deepEqual(fake.seen.splice(0).map(sizeOf), [2, 1, 1]);

  assert.deepEqual(await submitAll(fake, client, ["a", "x".repeat(262_042), "b"]), ["a", "true", "b"]);
  assert.equal(singles.length, 1);
});

await test("no write gets a window ahead of one in flight", async (t) => {
  const { fake, client } = setUp(t, {}, { clientWindow: 8 });
  await warmUp(fake, client);
  fake.respond = (call) => (fake.seen.length === 1 ? new Promise(() => undefined) : honest(call));
  await submitAll(fake, client, ["slow"]);
  await submitAll(fake, client, range(20));

  const numbers = fake.seen.flatMap((call) => groupIn(call).requests.map(({ number }) => number));
  assert.ok(numbers.length > 1 && Math.max(...numbers) - Math.min(...numbers) < 8, numbers.join());
});

await test("a group never spans a window", async (t) => {
  const { fake, client } = setUp(t, {}, { clientWindow: 64 });
  await warmUp(fake, client);
  let step = 0;
  t.mock.method(Math, "random", () => step);
  step = 40; // As after collisions, the numbers take larger steps than when the writes were admitted.
  assert.deepEqual(await submitAll(fake, client, ["a", "b", "c"]), ["a", "b", "c"]);
  assert.deepEqual(fake.seen.map(sizeOf), [2, 1]);
});

await test("a write waits for slow groups for at most 20 ms", async (t) => {
  const { fake, client } = setUp(t);
  fake.holding = true;
  for (const op of range(4)) await submitAll(fake, client, [op]);
  assert.deepEqual(fake.seen.map(sizeOf), [1, 1]);
  await fake.pass(20);
  assert.deepEqual(fake.seen.map(sizeOf), [1, 1, 2]);
});

await test("the callers of a slow group leave as soon as all are back", async (t) => {
  const { fake, client } = setUp(t);
  let answerFirst = (): void => undefined;
  const first = new Promise<void>((resolve) => (answerFirst = resolve));
  fake.respond = (call) => (fake.seen.length === 1 ? first.then(() => honest(call)) : new Promise(() => undefined));
  for (let i = 0; i < 3; i++) {
    await submitAll(fake, client);
    await fake.pass(20);
  }

  await fake.pass(20);
  answerFirst();
  for (let i = 0; i < 3; i++) await submitAll(fake, client);
  assert.deepEqual(fake.seen.map(sizeOf), [2, 2, 2, 2]);
});

const FALSE = { mark: "false " };
const FORGERIES: Record<string, (group: ReturnType<typeof groupIn>) => object> = {
  "swapped results": (group) => {
    const response = groupExecuted(group);
    return { ...response, results: response.results.reverse() };
  },
  "a result under a false digest": (group) => ({ ...groupExecuted(group), results: [btoa("a"), btoa("false")] }),
  "too few results": (group) => ({ ...groupExecuted(group), results: [btoa("a")] }),
  "too many results": (group) => ({ ...groupExecuted(group), results: ["a", "b", "c"].map(btoa) }),
  "another session": (group) => groupExecuted({ ...group, session: group.session === 1 ? 2 : 1 }, FALSE),
  "another client": (group) => groupExecuted({ ...group, client: "shoe" }, FALSE),
  "another list of numbers": (group) => groupExecuted({ ...group, requests: group.requests.slice(0, 1) }, FALSE),
  "another subject": (group) => groupExecuted(group, { ...FALSE, subject: "SUBJECT_OUTCOME" }),
  "f signatures": (group) => groupExecuted(group, { ...FALSE, signers: 1 }),
};

for (const [name, forge] of Object.entries(FORGERIES)) {
  await test(`an answer with ${name} is refused`, async (t) => {
    const { fake, client } = setUp(t);
    await client.submit("first");
    let sent;
    fake.lie("GROUP", (call) => forge(groupIn((sent = call))));
    assert.deepEqual(await submitAll(fake, client), ["a", "b"]);
    assert.deepEqual(fake.seen.at(-1), sent);
  });
}

/** Has all endpoints answer in epoch 1, which has the given rules. */
function beginEpoch(fake: SteppedCluster, rules: number): void {
  const proofs = chain([proof(1, { rules })]);
  for (const subject of ["NUMBERS", "PROGRESS", "POSITION"]) {
    const result = new Uint8Array(subject === "POSITION" ? 33 : 16);
    const later: Respond = (call) => ({
      answer: { ...answer(call, result, undefined, FOUNDERS, 1), chain: proofs },
    });
    fake.lie(subject, later, ALL);
  }
  fake.respond = (call) => groupExecuted(groupIn(call), { epoch: 1 });
}

await test("an answer from an earlier epoch is refused", async (t) => {
  const { fake, client } = setUp(t);
  beginEpoch(fake, 9);
  fake.lie("GROUP", (call) => groupExecuted(groupIn(call), FALSE));
  assert.deepEqual(await submitAll(fake, client, ["a"]), ["a"]);
});

await test("a late answer needs a new confirmation", async (t) => {
  const { fake, client } = setUp(t, { urls: [endpoint(0).url] });
  let now = Date.now();
  t.mock.method(Date, "now", () => now);
  fake.respond = (call) => {
    now += 5000;
    return honest(call);
  };
  await client.submit("a");
  assert.deepEqual(fake.calls.slice(-2).flat(), [0, "GROUP", 0, "NUMBERS"]);
});

await test("the digest of another request proves nothing", async (t) => {
  const { fake, client } = setUp(t);
  await client.submit("first");
  fake.respond = (call) => {
    const group = groupIn(call);
    return groupExecuted(group, { listed: group.requests.map((request) => ({ ...request, op: toBytes("b") })) });
  };
  assert.deepEqual(await submitAll(fake, client), ["true", "b"]);
});

await test("a write that is not proved goes alone, under the same number and session", async (t) => {
  const { fake, client, singles } = setUp(t);
  await client.submit("first");
  fake.respond = (call) => groupExecuted(groupIn(call), { listed: groupIn(call).requests.slice(0, 1) });
  const [, { text }] = await Promise.all([client.submit("a"), client.submit("b", { idempotencyKey: "k" })]);

  const { session, requests } = groupIn(fake.seen.at(-1) ?? assert.fail());
  const [{ number, op } = assert.fail()] = requests.slice(1);
  const since = Number(Buffer.from(op).readBigUInt64BE(32));
  assert.deepEqual([text, since], ["true", BATCH + 1]);
  assert.deepEqual(singles, [{ ...singles[0], number, session, since, idempotency_key: "k", op: btoa("b") }]);
});

await test("a group that is ordered and then refused is not executed twice", async (t) => {
  const codes = ["ALREADY_EXISTS", "OUT_OF_RANGE", "FAILED_PRECONDITION", "INVALID_ARGUMENT", "UNIMPLEMENTED"];
  const { fake } = setUp(t);
  fake.lie("WRITE", (call) => executed(call, "true", 2, true), ALL);
  for (const code of codes) {
    fake.respond = refusing(code);
    const { number } = await fake.client({ groupWrites: true }).submit("a");
    assert.deepEqual(
      fake.seen.splice(0).map((call) => groupIn(call).requests[0]?.number),
      [number],
    );
  }
});

await test("not even a quorum's refusal gives a grouped write a new number", async (t) => {
  const { fake, client } = setUp(t);
  fake.respond = refusing("FAILED_PRECONDITION");
  fake.lie("WRITE", refusing("ALREADY_EXISTS"), ALL);
  assert.deepEqual(await submitAll(fake, client, ["a"]), ["UnknownOutcomeError"]);
});

await test("an outcome with the group's session proves the execution", async (t) => {
  const { fake, client } = setUp(t);
  let request: Call = { op: "" };
  fake.respond = refusing("FAILED_PRECONDITION");
  fake.lie("WRITE", (call) => ((request = call), new RefusedError("OUT_OF_RANGE", "closed")), ALL);
  const outcome: Respond = async (call) => {
    const { result } = (await executed(request, "", 2, true)).outcome;
    return { answer: answer(call, fromBase64(result)) };
  };
  fake.lie("OUTCOME", outcome, ALL);

  fake.lie("RECEIPT", () => ({ receipt: receipt(request, "earlier") }), ALL);
  assert.equal((await client.submit("a")).text, "earlier");
  fake.lie("RECEIPT", refusing("OUT_OF_RANGE"), ALL);
  await assert.rejects(client.submit("a"), { name: "UnknownOutcomeError", executed: true });
});

await test("a number that is closed between a group and its retry is not taken for unused", async (t) => {
  const { fake, client } = setUp(t);
  fake.respond = async () => {
    fake.lie("READ", answering(toBytes("true"), [BATCH + 2, BATCH + 2, BATCH + 2]), ALL);
    await client.read("get a");
    return new RefusedError("FAILED_PRECONDITION", "no");
  };

  let retry: Call | undefined;
  const closed: Respond = (call) => {
    retry ??= call;
    return call.number === retry.number ? new RefusedError("OUT_OF_RANGE", "closed") : executed(call, "again");
  };
  // The replicas search only the batches after the one that the question names.
  const outcome: Respond = async (call) => {
    const since = Buffer.from(call.op, "base64").readBigUInt64BE(8);
    const { result } = (await executed(retry ?? assert.fail(), "", 2, true)).outcome;
    return { answer: answer(call, since <= BATCH ? fromBase64(result) : u8(0)) };
  };
  fake.lie("WRITE", closed, ALL);
  fake.lie("OUTCOME", outcome, ALL);
  fake.lie("RECEIPT", () => ({ receipt: receipt(retry ?? assert.fail(), "once") }), ALL);

  const call = watch(client.submit("a"));
  await fake.pass(2);
  assert.equal(call.value?.text, "once");
});

await test("a proved loss gives a write a new number", async (t) => {
  const { fake, client } = setUp(t);
  fake.respond = refusing("FAILED_PRECONDITION");
  fake.lie("WRITE", (call) => (fake.asked("WRITE").length > 1 ? honest(call) : refusing("OUT_OF_RANGE")()), ALL);
  fake.lie("OUTCOME", answering(u8(0)), ALL);
  const call = watch(client.submit("a"));
  await fake.pass(2);
  assert.ok((call.value?.number ?? 0) > (groupIn(fake.seen[0] ?? assert.fail()).requests[0]?.number ?? Infinity));
});

await test("writes that go singly do not hold up later groups", async (t) => {
  const { fake, client } = setUp(t);
  await warmUp(fake, client);
  fake.lie("WRITE", () => new Promise(() => undefined), ALL);
  fake.respond = refusing("FAILED_PRECONDITION");
  await submitAll(fake, client, range(100));

  fake.respond = honest;
  assert.deepEqual(await submitAll(fake, client), ["a", "b"]);
});

await test("a caller that gives up is told whether its write was sent, and fails no other", async (t) => {
  const { fake, client } = setUp(t);
  await warmUp(fake, client);
  fake.holding = true;
  const sent = watch(client.submit("sent", { timeout: 5, idempotencyKey: "k" }));
  const patient = client.submit("patient", { idempotencyKey: "l" });
  await fake.pass();
  await submitAll(fake, client, ["second"]);
  const unsent = watch(client.submit("unsent", { timeout: 5 }));
  await fake.pass(5);
  await fake.pass(100);

  assert.deepEqual([sent.error?.name, unsent.error?.name], ["UnknownOutcomeError", "UnavailableError"]);
  assert.deepEqual(fake.seen.map(sizeOf), [2, 1]);

  const { request, message } = sent.error as UnknownOutcomeError;
  const { session, requests } = groupIn(fake.seen[0] ?? assert.fail());
  const identity = { client: "shop", number: requests[0]?.number, session, since: BATCH + 1, idempotency_key: "k" };
  assert.deepEqual(request, { ...identity, op: btoa("sent"), signature: request.signature });
  assert.match(message, /within 5 ms; https:.*it has not answered/);

  fake.release();
  assert.equal((await patient).text, "patient");
});

await test("a key that fails does not hide that a write was sent", async (t) => {
  let broken = false;
  const sign = (data: Uint8Array) =>
    broken && Buffer.from(data).includes("pbft1/group") ? Promise.reject(new TypeError("gone")) : KEY.sign(data);
  const { fake, client } = setUp(t, { key: { ...KEY, sign } });
  fake.respond = () => ((broken = true), new RefusedError("FAILED_PRECONDITION", "no"));
  assert.deepEqual(await submitAll(fake, client, ["a"]), ["UnknownOutcomeError"]);
  assert.deepEqual(await submitAll(fake, client, ["b"]), ["TypeError"]);
});

await test("a group that cannot be proved is retried, and at last goes singly", async (t) => {
  const { fake, client } = setUp(t);
  fake.respond = refusing("DEADLINE_EXCEEDED");
  const call = watch(client.submit("a"));
  await fake.pass(14_000);
  assert.ok(!call.ended && fake.seen.length > 4);
  assert.equal(new Set(fake.seen.map(({ group }) => group)).size, 1);

  await fake.pass(1000);
  await fake.pass(50);
  assert.equal(call.value?.text, "true");
});

await test("a liar that leaves writes out loses its turn", async (t) => {
  const { fake, client } = setUp(t);
  const lies: Respond[] = [refusing("UNIMPLEMENTED"), (call) => groupExecuted(groupIn(call), { listed: [] })];
  for (const lie of lies) {
    fake.lie("GROUP", lie);
    assert.deepEqual(await submitAll(fake, client, ["a"]), ["true"]);
    for (const op of range(3)) assert.deepEqual(await submitAll(fake, client, [op]), [op]);
    fake.now += 10_000;
  }
});

await test("a write that fails alone too costs no endpoint its turn", async (t) => {
  const { fake, client } = setUp(t);
  fake.respond = refusing("INVALID_ARGUMENT");
  fake.lie("WRITE", refusing("INVALID_ARGUMENT"), ALL);
  for (const op of range(5)) await submitAll(fake, client, [op]);
  assert.deepEqual(fake.asked("GROUP"), [0, 0, 0, 0, 0]);
});

await test("endpoints without groups are asked only now and then", async (t) => {
  const { fake } = setUp(t);
  const pages = ['{"code":"NOT_FOUND"}', "<h1>Not Found</h1>", '{"error":"no such page"}'];
  const refusals = [...pages.map((page) => () => parseResponse(404, toBytes(page))), refusing("INVALID_ARGUMENT")];
  for (const [i, refusal] of refusals.entries()) {
    const client = fake.client({
      groupWrites: true,
      ...(i > 0 && { urls: ALL.slice(0, i).map((j) => endpoint(j).url) }),
    });
    fake.respond = refusal;
    for (const op of range(6)) assert.deepEqual(await submitAll(fake, client, [op]), ["true"]);
    assert.equal(fake.seen.length, i || 3);

    fake.respond = honest;
    fake.now += 10_000;
    assert.deepEqual(await submitAll(fake, client, ["a"]), ["a"]);
    fake.seen.length = 0;
  }
});

await test("grouping begins once the rules have been raised", async (t) => {
  const { fake, client } = setUp(t, {}, { rulesVersion: 8 });
  assert.deepEqual(await submitAll(fake, client, ["a"]), ["true"]);
  beginEpoch(fake, 9);
  await client.position();
  assert.deepEqual(await submitAll(fake, client, ["a"]), ["a"]);
});

await test("the saved answer of a group needs f+1 signatures", async () => {
  const group = { client: "shop", session: 1, requests: [{ number: 1, kind: 1, op: toBytes("a") }] };
  const verify = (signers: number) =>
    verifyAnswer(configOf(FOUNDERS), JSON.stringify(groupExecuted(group, { signers })));
  assert.equal((await verify(2)).subject, "SUBJECT_GROUP");
  await assert.rejects(verify(1), { name: "VerificationError" });
});
