// Tests that a list has the keys of one moment, against a store whose pages have two keys.

import assert from "node:assert/strict";
import { test } from "node:test";

import { concat, fromBase64, sized, toBytes, toText, u32, u64, u8 } from "../src/encoding.js";
import { RefusedError } from "../src/errors.js";
import { PageState } from "../src/feed.js";
import { ALL, answer, BATCH, FakeCluster, page } from "./support/fakes.js";

/** A job moves between the first and the last key. JavaScript would put that one before "\uff01". */
const [FIRST, LAST] = ["a", "\u{1f600}"];
const STILL = ["b", "c", "d", "\uff01"];
const MOMENTS = [
  [FIRST, ...STILL],
  [...STILL, LAST],
];

function change(batch: number, index: number): Uint8Array {
  const [topic, key] = [index ? "put" : "delete", (batch + index) % 2 ? FIRST : LAST];
  return concat([u64(batch), u32(index), u64(0), sized(""), u64(0), sized(key), sized(topic), new Uint8Array(13)]);
}

function changes(batch: number, index: number, entries: Uint8Array[]): Uint8Array {
  return concat([u8(PageState.ENTRIES), u64(batch), u32(index), u32(entries.length), ...entries, new Uint8Array(16)]);
}

class Store extends FakeCluster {
  batch = BATCH;
  /** How many more reads are followed by a batch that moves the job. */
  moves = 0;

  constructor(t: FakeCluster["t"]) {
    super(t);
    this.stamina = Infinity;
    this.respond("READ", (op) => this.#page(op.split(" ")[2] ?? ""));
    this.respond("POSITION", () => page(PageState.IDLE, this.batch + 1));

    // Every other page ends in the middle of a move.
    this.respond("CHANGES", (op) => {
      const [batch = 0, index = 0] = op.split(/[.@]/).map(Number);
      return changes(batch + index, 1 - index, [change(batch, index)]);
    });
  }

  get present(): string[] {
    return MOMENTS[this.batch % 2] ?? [];
  }

  respond(subject: string, result: (op: string) => Uint8Array): void {
    this.lie(subject, (call) => ({ answer: answer(call, result(toText(fromBase64(call.op)))) }), ALL);
  }

  #page(after: string): Uint8Array {
    const keys = this.present.filter((key) => Buffer.compare(toBytes(key), toBytes(after)) > 0);
    if (this.moves > 0) {
      this.moves--;
      this.batch++;
    }
    return toBytes([keys.length > 2 ? "MORE" : "OK", ...keys.slice(0, 2)].join(" "));
  }
}

await test("one page takes one question", async (t) => {
  const store = new Store(t);
  store.respond("READ", () => toBytes("OK a b"));
  assert.deepEqual(await store.client().list(), ["a", "b"]);
  assert.deepEqual([store.asked("READ"), store.asked("POSITION")], [[0], []]);
});

await test("a key that moves between the pages is listed once", async (t) => {
  const store = new Store(t);
  for (store.moves of [0, 2, 3, 2, 3, 100, 100]) assert.deepEqual(await store.client().list(), store.present);
});

await test("a change after the last page is left out", async (t) => {
  const store = new Store(t);
  store.moves = 2;
  store.respond("CHANGES", () => {
    const { batch } = store;
    return changes(batch + 1, 1, [change(batch, 0), change(batch, 1), change(batch + 1, 0)]);
  });
  assert.deepEqual(await store.client().list(), store.present);
});

await test("without the changes, a list waits for a quiet moment or fails", async (t) => {
  const store = new Store(t);
  const refuse = () => {
    throw new RefusedError("PERMISSION_DENIED", "no");
  };
  for (const respond of [refuse, () => page(PageState.GAP, 1000), () => page(PageState.OTHER_HISTORY, 1000)]) {
    store.respond("CHANGES", respond);
    store.moves = 3;
    assert.deepEqual(await store.client().list(), store.present);

    store.moves = 100;
    await assert.rejects(store.client().list(), { name: "UnavailableError", message: /use page/ });
  }
});

await test("the changes of another application are not taken for its keys", async (t) => {
  const store = new Store(t);
  store.moves = 3;
  const keys = await store.client({}, { stateMachine: "shop" }).list();
  assert.deepEqual([keys, store.asked("CHANGES")], [store.present, []]);
});

await test("pages from a history that was lost are read again", async (t) => {
  const store = new Store(t);
  const positions = [100, 99];
  store.respond("POSITION", () => page(PageState.IDLE, positions.shift() ?? 99));
  store.moves = 2;
  assert.deepEqual(await store.client().list(), store.present);
});
