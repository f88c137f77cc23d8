// Tests that an answer which is valid, but useless, costs its endpoint its turn.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Subject } from "../src/answer.js";
import { concat, sized, toBytes, u32, u64, u8 } from "../src/encoding.js";
import { RefusedError } from "../src/errors.js";
import { PageState } from "../src/feed.js";
import { Pager } from "../src/follow.js";
import { mirror } from "../src/mirror.js";
import { Turns } from "../src/turns.js";
import type { Writer } from "../src/writer.js";
import { ALL, answering, BATCH, type Call, FakeCluster, NEXT, page } from "./support/fakes.js";

const TWO = [BATCH, BATCH];
const write = (writer: Writer, signal: AbortSignal) =>
  writer.submit(toBytes("op"), undefined, { check: false }, signal);

/** Has the first endpoint hold every request back until its number is closed. */
function closeOnTheWay(fake: FakeCluster): void {
  fake.lie("WRITE", () => new RefusedError("OUT_OF_RANGE", "closed"));
  fake.lie("OUTCOME", answering(u8(0), TWO));
}

async function pagerOf(fake: FakeCluster): Promise<Pager> {
  const cluster = fake.connect();
  await cluster.confirm(fake.t.signal);
  return new Pager(cluster, (work) => work(fake.t.signal));
}

await test("f liars cannot pass the turn among themselves", () => {
  // Both liars have two addresses, and they take turns at being the nearest.
  const first = ["1", "2"].map((url) => ({ url, key: "a" }));
  const second = ["3", "4"].map((url) => ({ url, key: "b" }));
  const correct = { url: "5", key: "c" };
  const turns = new Turns();
  for (const liars of [first.concat(second), second.concat(first)]) {
    turns.answered(turns.order([...liars, correct], 2).slice(0, 1));
    turns.useless();
  }
  assert.equal(turns.order([...first, ...second, correct], 2)[0], correct);
});

await test("useless answers of correct replicas do not lead to the worst one", () => {
  const ranked = [..."abcd"].map((url) => ({ url }));
  const turns = new Turns();
  let asked = "";
  for (let i = 0; i < 5; i++) {
    const first = turns.order(ranked, 1).slice(0, 1);
    asked += first[0]?.url;
    turns.answered(first);
    turns.useless();
  }
  assert.equal(asked, "ababa");
});

await test("a low next number passes the turn", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("PROGRESS", answering(u64(2 ** 49), TWO));
  assert.ok((await write(fake.writer(), t.signal)).number >= NEXT);
  assert.deepEqual(fake.asked("PROGRESS"), [0, 1]);
});

await test("a low number that was used passes the turn", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("PROGRESS", answering(u64(2 ** 49), TWO));
  fake.lie("OUTCOME", answering(concat([u8(1), u64(0)]), TWO), ALL);
  await write(fake.writer(), t.signal);
  assert.deepEqual(fake.asked("PROGRESS"), [0, 1]);
});

await test("a report that has led to a write keeps the turn", async (t) => {
  const fake = new FakeCluster(t);
  t.mock.method(Date, "now", () => 1000);
  const writer = fake.writer();
  await write(writer, t.signal);
  closeOnTheWay(fake);
  await write(writer, t.signal);
  assert.deepEqual(fake.asked("PROGRESS"), [0, 0]);
});

await test("a number that was closed on the way passes the turn", async (t) => {
  const fake = new FakeCluster(t);
  closeOnTheWay(fake);
  await write(fake.writer(), t.signal);
  assert.deepEqual(fake.asked("WRITE"), [0, 1]);
});

await test("a short page passes the turn once", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("LOG", answering(page(PageState.ENTRIES, BATCH + 1)), ALL);
  fake.lie("LOG", answering(page(PageState.ENTRIES, 2)));
  const pager = await pagerOf(fake);
  for (let i = 0; i < 3; i++) await pager.page(Subject.LOG, "1.0");
  assert.deepEqual(fake.asked("LOG"), [0, 1, 0]);
});

await test("nothing new passes the turn, unless the replica has waited", async (t) => {
  const fake = new FakeCluster(t);
  const waits = [5000, 0, 5000];
  const idle = (call: Call) => {
    fake.now += waits.shift() ?? 0;
    return answering(page(PageState.IDLE, BATCH + 1))(call);
  };

  fake.lie("LOG", idle, ALL);
  const pager = await pagerOf(fake);
  for (let i = 0; i < 3; i++) await pager.page(Subject.LOG, `${BATCH + 1}.0`);
  assert.deepEqual(fake.asked("LOG"), [0, 0, 1]);
});

await test("a short page of the state passes the turn", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("POSITION", answering(page(PageState.IDLE, BATCH + 1)), ALL);
  fake.lie("STATE", answering(concat([u8(0), u64(BATCH), new Uint8Array(16), u8(1), sized("k"), u32(0)])), ALL);
  const steps = mirror(await pagerOf(fake), "", "");
  for (let i = 0; i < 2; i++) await steps.next();
  assert.deepEqual(fake.asked("STATE"), [0, 1]);
});
