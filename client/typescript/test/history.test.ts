// Tests the search for the changes of a key.

import assert from "node:assert/strict";
import { test } from "node:test";

import { concat, sized, u32, u64, u8 } from "../src/encoding.js";
import { ConfigError, OtherHistoryError, RefusedError } from "../src/errors.js";
import { PageState } from "../src/feed.js";
import { Pager } from "../src/follow.js";
import { history } from "../src/history.js";
import { ALL, answering, BATCH, type Call, FakeCluster, page } from "./support/fakes.js";

function entry(batch: number, client: string, who: string, topic: string, value = ""): Uint8Array {
  const request = [sized(client), u64(client ? 7 : 0), sized(who)];
  return concat([u64(batch), u32(0), u64(0), ...request, sized(topic), sized(value), u8(0), u64(0)]);
}

function changes(following: number, entries: Uint8Array[]): Uint8Array {
  return concat([u8(PageState.ENTRIES), u64(following), u32(0), u32(entries.length), ...entries, new Uint8Array(16)]);
}

/** Answers each question with the page for its first batch. */
function paging(pageAt: (batch: number) => Uint8Array | undefined) {
  return (call: Call) => answering(pageAt(parseInt(atob(call.op), 10)) ?? new Uint8Array())(call);
}

/** Describes the items of a search. */
async function search(fake: FakeCluster, key = "a key", from = ""): Promise<string[]> {
  fake.lie("POSITION", answering(page(PageState.IDLE, BATCH + 1)), ALL);
  const found = [];
  for await (const items of history(new Pager(fake.connect(), (work) => work(fake.t.signal)), key, from)) {
    for (const x of items) {
      if (x.type === "gap") found.push(`gap ${x.position} ${x.next}`);
      else if (x.type === "progress") found.push(`progress ${x.searched} ${x.last}`);
      else if (x.type === "end") found.push(`end ${x.last}`);
      else found.push([x.type, x.position, x.organisation, x.client, x.number, x.cause, x.text].join());
    }
  }
  return found;
}

await test("gaps are joined and reported in their places", async (t) => {
  const pages = new Map([
    [1, page(PageState.GAP, 2)],
    [2, page(PageState.GAP, 4)],
    [4, changes(8, [entry(4, "erp", "north", "put", "v"), entry(5, "", "timer", "delete")])],
    [8, page(PageState.GAP, BATCH + 1)],
  ]);
  const fake = new FakeCluster(t);
  const respond = paging((batch) => pages.get(batch));
  fake.lie("WRITES", respond, ALL);

  // The page with the changes takes a second.
  const now = performance.now.bind(performance);
  t.mock.method(performance, "now", () => now() + (fake.asked("WRITES").length > 2 ? 1000 : 0));
  assert.deepEqual(await search(fake), [
    "gap 1.0 4.0",
    "put,4.0,north,erp,7,,v",
    "delete,5.0,,,,timer,",
    "progress 7 9",
    "gap 8.0 10.0",
    "end 9",
  ]);
});

await test("a replica cannot lead the search through a gap a batch at a time", async (t) => {
  const fake = new FakeCluster(t);
  const dawdling = paging((batch) => page(PageState.GAP, batch + 1));
  fake.lie("WRITES", answering(page(PageState.GAP, BATCH + 1)), ALL);
  fake.lie("WRITES", dawdling);
  assert.deepEqual(await search(fake), ["gap 1.0 10.0", "end 9"]);
  assert.deepEqual(fake.asked("WRITES"), [0, 1]);
});

await test("a position of another history is an error even at the end", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("WRITES", answering(page(PageState.OTHER_HISTORY, BATCH + 1)), ALL);
  await assert.rejects(search(fake, "k", `${BATCH + 1}.0@${"1".repeat(32)}`), OtherHistoryError);
});

await test("a search cannot begin in the future", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("WRITES", answering(page(PageState.IDLE, BATCH + 1)), ALL);
  for (const from of [`${BATCH + 1}`, `${BATCH + 1}.0@${"1".repeat(32)}`, `${BATCH}.3`]) {
    assert.deepEqual(await search(fake, "k", from), [`end ${BATCH}`]);
  }
  const error = { name: "ConfigError", message: new RegExp(`is in the future.*last batch is ${BATCH}`) };
  for (const from of [`${BATCH + 1}.1`, `${BATCH + 2}`, "99999.0"]) {
    await assert.rejects(search(fake, "k", from), error);
  }
});

await test("only a server that cannot search is told to upgrade", async (t) => {
  const fake = new FakeCluster(t);
  fake.lie("WRITES", () => new RefusedError("INVALID_ARGUMENT", "no such subject"), ALL);
  await assert.rejects(search(fake), { message: /cannot list the changes of a key/ });
  await assert.rejects(search(fake, "k".repeat(1025)), ConfigError);
  await assert.rejects(search(fake, "k", "now"), ConfigError);
});

await test("a key that is not text is searched for as a list has returned it", async (t) => {
  const fake = new FakeCluster(t);
  const found = changes(BATCH + 1, [entry(4, "", "timer", "delete")]);
  const respond = (call: Call) =>
    answering(atob(call.op).endsWith(" a\xff") ? found : page(PageState.IDLE, BATCH + 1))(call);
  fake.lie("WRITES", respond, ALL);
  assert.deepEqual(await search(fake, "a\udcff"), ["delete,4.0,,,,timer,", `end ${BATCH}`]);
});
