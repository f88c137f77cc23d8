// Tests how a service moves between client ids, and what a pause costs it.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { toText, u64 } from "../src/encoding.js";
import { RefusedError } from "../src/errors.js";
import type { ClientOptions, UnknownOutcomeError } from "../src/index.js";
import { firstNumber } from "../src/service.js";
import { ALL, answering, BATCH, configOf, endpoint, FOUNDERS } from "./support/fakes.js";
import { Ledger, OTHER, START } from "./support/ledger.js";
import { range, watch } from "./support/steps.js";

const RELAYED = { urls: [endpoint(0).url] };
const never = () => new Promise<object>(() => undefined);

function setUp(t: TestContext, options: Partial<ClientOptions> = {}) {
  const fake = new Ledger(t);
  const client = fake.client(options);

  /** Makes a write that loses one number under the client's own id, and returns the id that has executed it. */
  const collide = async (op = "a") => {
    if (fake.sent.length === 0) await client.submit("first");
    fake.crowded.set(client.clientId, 1);
    const write = watch(client.submit(op));
    await fake.finish();
    assert.deepEqual(fake.executions(op), [write.value?.client], write.error);
    return write.value?.client;
  };
  return { fake, client, collide };
}

await test("a process on its own stays under its name", async (t) => {
  const { fake, client } = setUp(t);
  const receipts = await Promise.all(range(200).map(() => client.submit("a")));
  assert.deepEqual(new Set(receipts.map(({ client }) => client)), new Set(["shop"]));
  assert.deepEqual([fake.asked("PROGRESS"), fake.asked("GROUP")], [[0], [0, 0]]);
});

await test("service is on unless the caller has chosen otherwise", async (t) => {
  const cases: [Partial<ClientOptions>, grouped: boolean, moved: boolean][] = [
    [{}, true, true],
    [{ service: undefined, groupWrites: undefined }, true, true],
    [{ service: false }, false, false],
    [{ groupWrites: true }, true, false],
    [{ groupWrites: false }, false, false],
    [{ clientId: "shop/web" }, false, false],
    [{ clientId: "shop/web", service: true }, true, true],
  ];
  for (const [options, grouped, moved] of cases) {
    const { fake, client, collide } = setUp(t, options);
    const id = await collide();
    assert.deepEqual([options, fake.asked("GROUP").length > 0, id !== client.clientId], [options, grouped, moved]);
    t.mock.reset();
  }
});

await test("groups alone begin with a full one", async (t) => {
  const { fake, client } = setUp(t, { groupWrites: true });
  await Promise.all(range(200).map(() => client.submit("a")));
  assert.deepEqual(fake.asked("GROUP"), [0]);
});

await test("only one write tries each id before the others follow", async (t) => {
  const { fake, client } = setUp(t);
  fake.crowded.set("shop", 20).set("shop/~1", 20);
  fake.advise({ idle: [1, 2] });
  range(20).forEach(() => watch(client.submit("a")));
  await fake.finish();
  assert.deepEqual([fake.executions("other"), fake.executions("a")], [["shop", "shop/~1"], range(20).fill("shop/~2")]);
});

await test("writes that lose their numbers move together to an idle id", async (t) => {
  const { fake, client } = setUp(t);
  await client.submit("first");
  fake.crowded.set("shop", 20);
  const writes = range(20).map(() => watch(client.submit("a")));
  await fake.finish();

  const moved = range(20).fill("shop/~2");
  assert.deepEqual([writes.map(({ value }) => value?.client), fake.executions("a")], [moved, moved]);
  assert.equal(fake.searches, 1);
  assert.equal((await client.submit("b")).client, "shop/~2");
});

await test("groups alone never move", async (t) => {
  assert.equal(await setUp(t, { groupWrites: true }).collide(), "shop");
});

await test("a refused write does not move", async (t) => {
  const { fake, client } = setUp(t);
  let refusals = 4;
  fake.respond = (call) => (refusals-- > 0 ? new RefusedError("UNAUTHENTICATED", "no") : fake.order(call));
  fake.lie("WRITE", fake.respond, ALL);
  const write = watch(client.submit("a"));
  await fake.finish();
  assert.deepEqual([(write.error as UnknownOutcomeError | undefined)?.request.client, fake.sent], ["shop", []]);
});

await test("signed requests and chosen numbers stay under the name", async (t) => {
  const { client, collide } = setUp(t);
  await collide();
  assert.equal((await client.sign("b")).client, "shop");
  assert.equal((await client.submit("c", { number: START + 99 })).client, "shop");
});

await test("a number alone finds its own write", async (t) => {
  const { fake, client, collide } = setUp(t);
  await collide();
  const { number } = await client.submit("b");
  fake.entries("shop").set(START + 1, OTHER);

  const [found, missed] = [client, fake.client({ service: false })].map((asker) => watch(asker.receipt(number)));
  await fake.finish();
  assert.deepEqual([found?.value && toText(found.value.op), missed?.error?.name], ["b", "RefusedError"]);
});

await test("a process with an id below the name keeps off the name", async (t) => {
  const { fake, collide } = setUp(t, { clientId: "shop/web", service: true });
  fake.advise({ idle: [0, 3] });
  assert.equal(await collide(), "shop/~3");
});

await test("a retired id is left", async (t) => {
  const { fake, collide } = setUp(t);
  await collide();
  fake.next.set("shop/~2", Number.MAX_SAFE_INTEGER);
  fake.crowded.set("shop/~2", 1);
  fake.advise({});
  assert.equal(await collide("b"), "shop");
});

await test("a name without other ids only gets slower", async (t) => {
  const { fake, client } = setUp(t);
  fake.advise({ busy: [0] });
  fake.crowded.set("shop", 6);
  const write = watch(client.submit("a"));
  for (let i = 0; i < 8; i++) await fake.pass(1);
  assert.deepEqual([write.value?.client, fake.searches], ["shop", 1]);
});

await test("a read creates an id before any write", async (t) => {
  const { fake, collide } = setUp(t);
  fake.advise({ creatable: 4 });
  assert.equal(await collide(), "shop/~4");
  assert.deepEqual(fake.sent.slice(-2), ["read by shop/~4", "write by shop/~4"]);
});

await test("a script with one write creates no id", async (t) => {
  const { fake, client } = setUp(t);
  fake.advise({ creatable: 4 });
  fake.crowded.set("shop", 1);
  const write = watch(client.submit("a"));
  await fake.finish();
  assert.equal(write.value?.client, "shop");
});

await test("a burst of first writes creates an id", async (t) => {
  const { fake, client } = setUp(t);
  fake.advise({ creatable: 4 });
  fake.crowded.set("shop", 1);
  range(2).forEach(() => watch(client.submit("a")));
  await fake.finish();
  assert.deepEqual(fake.executions("a"), ["shop/~4", "shop/~4"]);
});

await test("no write is signed for an id whose creation is refused", async (t) => {
  const { fake, collide } = setUp(t);
  fake.advise({ creatable: 4 });
  fake.lie("WRITE", (call) => (call.kind ? new RefusedError("UNAUTHENTICATED", "no") : fake.order(call)), ALL);
  assert.equal(await collide(), "shop");
});

await test("an idle id is preferred until moves have not helped", async (t) => {
  const { fake, collide } = setUp(t);
  fake.advise({ idle: [1, 2], creatable: 4 });
  fake.crowded.set("shop/~1", 2).set("shop/~2", 1);
  assert.equal(await collide(), "shop/~4");
  assert.equal(fake.executions("other").length, 4);
});

await test("one liar cannot have an id created", async (t) => {
  const { fake, collide } = setUp(t);
  fake.advise({ busy: [0] });
  fake.advise({ creatable: 4 }, [0]);
  assert.equal(await collide(), "shop");
});

await test("one liar cannot steer a process to a busy id", async (t) => {
  const { fake, collide } = setUp(t);
  fake.advise({ idle: [3], busy: [0, 1] });
  fake.advise({ idle: [1, 1] }, [0]);
  assert.equal(await collide(), "shop/~3");
});

await test("a silent replica does not delay a move", async (t) => {
  const { fake, collide } = setUp(t);
  fake.lie("PROGRESS", never, [3]);
  assert.equal(await collide(), "shop/~2");
});

await test("a liar with low numbers cannot keep a process moving", async (t) => {
  const { fake, client } = setUp(t);
  // The liar names a number that is still open, but is followed by one that a former process has used.
  const gapOf = (id: string) => Math.max(START, firstNumber(id));
  for (const id of fake.next.keys()) {
    fake.entries(id).set(gapOf(id) + 1, OTHER);
    fake.next.set(id, gapOf(id) + 2);
  }
  fake.advise({ idle: [1, 2, 3] });
  fake.lie("PROGRESS", (call) => answering(u64(gapOf(atob(call.op))), [BATCH, BATCH])(call));

  const ids = [];
  for (const op of range(5)) {
    const write = watch(client.submit(op));
    await fake.finish();
    ids.push(write.value?.client);
  }
  assert.deepEqual(ids, ["shop", "shop/~1", "shop/~2", "shop/~2", "shop/~2"]);
});

for (const [claim, advice] of Object.entries({ creatable: { creatable: 4 }, idle: { idle: [4] } })) {
  await test(`a relay cannot have an id created by calling it ${claim}`, async (t) => {
    const { fake, collide } = setUp(t, RELAYED);
    fake.advise(advice);
    assert.equal(await collide(), "shop");
    assert.ok(!fake.next.has("shop/~4"));
  });
}

await test("a relay can point to an id that exists", async (t) => {
  assert.equal(await setUp(t, RELAYED).collide(), "shop/~2");
});

/** Makes a write, and lets six seconds pass. Unless the client sleeps, it confirms the members at the end. */
async function afterPause(t: TestContext, { sleeps = false, sealed = false } = {}) {
  const config = { ...configOf(FOUNDERS), rulesVersion: 9 };
  const { fake, client } = setUp(t, { config });
  await client.submit("first");

  fake.now += 6000;
  if (!sleeps) await client.position();
  if (sealed) config.epoch = 1;
  fake.calls.length = 0;
  return { fake, client };
}

await test("a pause costs no question", async (t) => {
  const { fake, client } = await afterPause(t);
  await client.submit("a");
  assert.deepEqual(fake.calls, [[0, "GROUP"]]);
});

await test("a client that has slept asks for its number", async (t) => {
  const { fake, client } = await afterPause(t, { sleeps: true });
  await client.submit("a");
  assert.deepEqual(fake.asked("PROGRESS"), [0]);
});

await test("a sealed cluster is asked for the number", async (t) => {
  const { fake, client } = await afterPause(t, { sealed: true });
  await client.submit("a");
  assert.deepEqual(fake.asked("PROGRESS"), [0]);
});

await test("a request that is to be stored gets a fresh number", async (t) => {
  const { fake, client } = await afterPause(t);
  fake.next.set("shop", START + 5000);
  assert.equal((await client.sign("a")).number, START + 5000);
});
