// Tests that a follower cannot continue at a position which a rollback has used again.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Subject } from "../src/answer.js";
import { concat, toHex, u64 } from "../src/encoding.js";
import { PageState, toLogEntry } from "../src/feed.js";
import { follow, Pager } from "../src/follow.js";
import { history } from "../src/history.js";
import { ALL, answering, BATCH, type Call, FakeCluster, page } from "./support/fakes.js";

const KEPT = 3;
const DATE = concat([u64(0), u64(1234)]);
const ERA = new Uint8Array(16).fill(7);

const stamped = (state: number, following: number, stamp: Uint8Array) =>
  concat([page(state, following).subarray(0, -16), stamp]);

/** Answers as a cluster does whose last rollback has kept the batches up to KEPT. */
function rollBack(fake: FakeCluster, subject: string, otherwise: Uint8Array): void {
  const respond = (call: Call) => {
    const [place = "", stamp = ""] = atob(call.op).split("@");
    const reused = !["", toHex(DATE)].includes(stamp) && parseInt(place) > KEPT + 1;
    return answering(reused ? stamped(PageState.OTHER_HISTORY, KEPT + 1, DATE) : otherwise)(call);
  };
  fake.lie(subject, respond, ALL);
}

async function firstItems(fake: FakeCluster, from: string) {
  const pager = new Pager(fake.connect(), (work) => work(fake.t.signal));
  return (await follow(pager, Subject.LOG, from, toLogEntry).next()).value;
}

await test("a plain position is refused if it may have been used again", async (t) => {
  const fake = new FakeCluster(t);
  rollBack(fake, "LOG", page(PageState.ENTRIES, BATCH + 1));
  const error = { name: "OtherHistoryError", message: new RegExp(`after 4.0 again.*@${toHex(DATE)}`) };
  for (const from of ["7", "7.0", "7.0@", `7.0@${"0".repeat(32)}`]) await assert.rejects(firstItems(fake, from), error);
  for (const from of ["4.0", `7.0@${toHex(DATE)}`]) assert.deepEqual(await firstItems(fake, from), []);
});

await test("a gap can be continued after a rollback", async (t) => {
  const fake = new FakeCluster(t);
  rollBack(fake, "LOG", page(PageState.GAP, 7));
  rollBack(fake, "POSITION", page(PageState.ENTRIES, 1));
  const next = `7.0@${toHex(DATE)}`;
  assert.deepEqual(await firstItems(fake, "1.0"), [{ type: "gap", position: "1.0", next, resume: next }]);
});

await test("a gap does not hide a rollback that follows it", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("LOG", answering(page(PageState.GAP, 7)), ALL);
  rollBack(fake, "POSITION", page(PageState.ENTRIES, 1));
  await assert.rejects(firstItems(fake, "6.0"), { name: "OtherHistoryError" });
});

const search = (fake: FakeCluster, from = "") =>
  history(new Pager(fake.connect(), (work) => work(fake.t.signal)), "k", from);

await test("a search can be continued after a gap", async (t) => {
  const fake = new FakeCluster(t);
  rollBack(fake, "POSITION", page(PageState.IDLE, BATCH + 1));
  fake.lie("WRITES", answering(page(PageState.GAP, BATCH + 1)), ALL);
  const resume = `${BATCH + 1}.0@${toHex(DATE)}`;
  const end = { type: "end", last: BATCH, resume };
  assert.deepEqual((await search(fake).next()).value, [{ type: "gap", position: "1.0", next: resume, resume }, end]);

  fake.lie("WRITES", answering(stamped(PageState.IDLE, BATCH + 1, DATE)), ALL);
  assert.deepEqual((await search(fake, resume).next()).value, [end]);
});

await test("a gap does not hide a rollback during a search", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("POSITION", answering(page(PageState.IDLE, BATCH + 1)), ALL);
  fake.lie("WRITES", answering(page(PageState.ENTRIES, 6)), ALL);
  const pages = search(fake);
  await pages.next();

  rollBack(fake, "POSITION", page(PageState.IDLE, BATCH + 1));
  fake.lie("WRITES", answering(page(PageState.GAP, BATCH + 1)), ALL);
  await assert.rejects(pages.next(), { name: "OtherHistoryError" });
});

await test("the current position names its history", async (t) => {
  const fake = new FakeCluster(t);
  rollBack(fake, "POSITION", stamped(PageState.IDLE, BATCH + 1, ERA));
  assert.equal(await fake.client().position(), `${BATCH + 1}.0@${toHex(ERA)}`);
});
