// Tests where a lock's writes go among the other writes of its client.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import type { ClientOptions, Config } from "../src/index.js";
import { Ledger } from "./support/ledger.js";
import { range, watch } from "./support/steps.js";

/** A lock is renewed after a third of the 22.75 s for which it is safe. */
const RENEWAL_INTERVAL = 7600;

async function holding(t: TestContext, locks: number, options: Partial<ClientOptions>, file: Partial<Config> = {}) {
  const fake = new Ledger(t);
  const client = fake.client(options, file);
  const taken = range(locks).map((key) => watch(client.lock(key)));
  await fake.finish();

  const operations = (id = "shop") => [...fake.entries(id).values()].map(({ op }) => op);
  const renewals = () => operations().filter((op) => op.includes('"put"') && !op.includes('"add"')).length;
  return { fake, client, operations, renewals, lock: taken[0]?.value ?? assert.fail(taken[0]?.error) };
}

for (const service of [false, true]) {
  await test(`renewals overtake ${service ? "grouped" : "single"} writes that fill all the room`, async (t) => {
    const { fake, client, renewals } = await holding(t, 20, { service });
    range(600).forEach(() => watch(client.submit("slow")));
    await fake.finish();
    await fake.pass(RENEWAL_INTERVAL);
    await fake.finish();
    assert.equal(renewals(), 20);
  });
}

await test("renewals have the end of the window and no more", async (t) => {
  const { fake, client, renewals } = await holding(t, 10, {}, { clientWindow: 64 });
  const slow = fake.next.get("shop") ?? 0;
  watch(client.submit("slow"));
  await fake.pass();
  range(100).forEach(() => watch(client.submit("a")));
  await fake.finish();
  await fake.pass(RENEWAL_INTERVAL);
  await fake.finish();
  assert.deepEqual([renewals(), fake.next.get("shop")], [8, slow + 64]);
});

await test("a false hint does not use up the numbers of renewals", async (t) => {
  const { fake, client, renewals } = await holding(t, 1, {}, { clientWindow: 64 });
  const slow = fake.next.get("shop") ?? 0;
  watch(client.submit("slow"));
  await fake.pass();
  fake.respond = async (call) => ({ ...(await fake.order(call)), next: (fake.next.get("shop") ?? 0) + 15 });
  for (let i = 0; i < 5; i++) {
    watch(client.submit("a"));
    await fake.pass();
  }
  await fake.pass(RENEWAL_INTERVAL);
  assert.equal(renewals(), 1);
  assert.ok((fake.next.get("shop") ?? 0) <= slow + 64);
});

await test("a renewal does not wait for a move", async (t) => {
  const { fake, client, renewals } = await holding(t, 1, {});
  await fake.pass(RENEWAL_INTERVAL - 1500);
  fake.lie("PROGRESS", () => new Promise(() => undefined), [2, 3]);
  fake.crowded.set("shop", 1);
  const moving = watch(client.submit("a"));
  await fake.pass(1500);
  assert.deepEqual([moving.ended, renewals()], [false, 1]);
});

await test("a release follows an earlier write that moves", async (t) => {
  const { fake, client, lock, operations } = await holding(t, 1, {});
  fake.crowded.set("shop", 1);
  watch(client.submit("earlier"));
  watch(lock.release());
  await fake.finish();
  assert.match(operations("shop/~2").join(), /^earlier,.*"delete"/);
});

await test("a release waits for earlier writes only", async (t) => {
  const { fake, client, lock } = await holding(t, 1, { service: false });
  const earlier = new AbortController();
  watch(client.submit("slow", { signal: earlier.signal }));
  const release = watch(lock.release());
  await fake.pass();
  watch(client.submit("slow too"));
  await fake.pass();
  assert.ok(!release.ended);

  earlier.abort();
  await fake.finish();
  assert.deepEqual(release, { ended: true, value: undefined });
});
