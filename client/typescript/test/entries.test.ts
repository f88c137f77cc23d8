// Tests the direct reads of a program's entries, against replicas that sign the oldest page that a question allows.

import assert from "node:assert/strict";
import { test } from "node:test";

import { concat, fromBase64, Reader, sized, toText, u32, u64, u8 } from "../src/encoding.js";
import { RefusedError } from "../src/errors.js";
import { PageState } from "../src/feed.js";
import { decodeKeys, encodeKey } from "../src/kv.js";
import { ALL, answer, answering, BATCH, type Call, FakeCluster, page } from "./support/fakes.js";

const KEYS = ["", "a", "a/1", "a/2", "b\udcff"];
/** Each value is the batch of its page. */
const NOW = String(BATCH);

class Program extends FakeCluster {
  /** The number of entries in each page. */
  readonly downloads: number[] = [];
  sealed = false;
  readonly reader = this.client({}, { stateMachine: "program" });

  /** The replicas at the indexes in `old` refuse limits. */
  constructor(t: FakeCluster["t"], old: number[] = []) {
    super(t);
    this.stamina = Infinity;
    this.lie("POSITION", answering(page(PageState.IDLE, BATCH + 1)), ALL);
    for (const i of ALL) this.lie("STATE", (call) => this.#state(call, old.includes(i)), [i]);
  }

  #state(call: Call, isOld: boolean): object {
    if (this.sealed) {
      this.sealed = false;
      return { answer: answer(call, u8(PageState.OTHER_HISTORY)) };
    }

    // The suffix stands in for a limit that is left out, which no question of these tests has.
    const r = new Reader(concat([fromBase64(call.op), u32(5000), u8(0)]));
    const batch = parseInt(toText(r.sized())) - 1;
    const [prefix, start, limit, shape] = [decodeKeys(r.sized()), decodeKeys(r.sized()), r.uint(4), r.uint(1)];
    if (isOld && limit !== 5000) return new RefusedError("INVALID_ARGUMENT", "op: must be three byte strings");

    const keys = KEYS.filter((key) => key.startsWith(prefix) && (shape === 2 ? key === start : key >= start));
    const listed = keys
      .slice(0, limit)
      .map((key) => concat([sized(encodeKey(key)), sized(shape === 1 ? "" : `${batch}`)]));
    this.downloads.push(listed.length);

    const next = [u8(keys.length > limit ? 1 : 0), sized(encodeKey(keys[limit] ?? ""))];
    const result = concat([
      u8(PageState.ENTRIES),
      u64(batch),
      new Uint8Array(16),
      ...next,
      u32(listed.length),
      ...listed,
    ]);
    return { answer: answer(call, result) };
  }

  async checkReads(): Promise<void> {
    for (const key of [...KEYS, "a/", "c"]) {
      assert.equal(await this.reader.get(key), KEYS.includes(key) ? NOW : undefined);
    }
    assert.deepEqual(await this.reader.list(), KEYS);

    for (const [prefix, after, limit, keys, more] of [
      ["a", "", 2, ["a", "a/1"], true],
      ["a", "a", 2, ["a/1", "a/2"], false],
      ["a/", "a", 1, ["a/1"], true],
      ["a", "b", 1, [], false],
      ["", "", 1, ["", "a"], true],
    ] as const) {
      const got = await this.reader.page(prefix, { after, limit, values: true });
      assert.deepEqual([got.keys, got.values, got.more], [keys, keys.map(() => NOW), more]);
    }
    assert.deepEqual((await this.reader.page("a/")).values, []);
  }
}

await test("reads show the entries as of now", (t) => new Program(t).checkReads());

await test("reads are the same if the replicas know no limits", (t) => new Program(t, ALL).checkReads());

await test("a liar cannot make a get download other entries", async (t) => {
  const fake = new Program(t, [0]);
  assert.deepEqual([await fake.reader.get("a"), fake.downloads], [NOW, [1]]);
});

await test("a seal does not make an entry seem absent", async (t) => {
  const fake = new Program(t);
  fake.sealed = true;
  assert.equal(await fake.reader.get("a"), NOW);
});
