// Copies the entries with a prefix, and follows their changes (docs/internals/mirror.md).
//
// Each page of entries is from whichever batch it happens to meet. The changes are therefore applied from a position
// before the first page. Once they have passed the last page's batch, every key has its last value, and the copy is
// exact.

import { Subject } from "./answer.js";
import { concat, fromHex, printable, Reader, sized, toHex, toText } from "./encoding.js";
import { check, ConfigError } from "./errors.js";
import { type Page, PageState, type Position, type RawEntry, resume, STAMP_SIZE } from "./feed.js";
import { MAX_PREFIX, type Pager } from "./follow.js";
import { decodeKeys, encodeKey } from "./kv.js";
import { platform } from "./platform.js";
import { pause } from "./signal.js";
import { guardText } from "./text.js";

/** A page of entries that is not the last is normally much larger than this. */
const SHORT_PAGE = 128 << 10;
/** While only other keys change, a new mark is reported about this often. */
const QUIET_INTERVAL = 1000;
const FIRST_PAUSE = 100;
const LONGEST_PAUSE = 5000;

const MARK = /^([1-9]\d{0,14})\.0(?:@([0-9a-f]{32}))?_([0-9a-f]{16})_([0-9a-f]{16})$/;

/** A fresh copy begins, so discard all the entries that you have. */
export interface Reset {
  readonly type: "reset";
  readonly reason: "new" | "other_cluster" | "other_prefix" | "other_history" | "trimmed";
}

/** A key has this value. Reading `value` throws a TypeError if it is not UTF-8. */
export interface Put {
  readonly type: "put";
  readonly key: string;
  readonly keyBytes: Uint8Array;
  readonly value: string;
  readonly valueBytes: Uint8Array;
}

/** A key does not exist. The copy may already lack it. */
export interface Delete {
  readonly type: "delete";
  readonly key: string;
  readonly keyBytes: Uint8Array;
}

/** The copy now equals the state after a batch. */
export interface Synced {
  readonly type: "synced";
  readonly batch: number;
  /** Store this together with the copy, and pass it as `from` to continue from here. */
  readonly mark: string;
}

export type MirrorItem = Reset | Put | Delete | Synced;

/** The copy cannot be continued. */
class Restart extends Error {
  constructor(readonly reason: Reset["reason"]) {
    super(reason);
  }
}

function requireHistory(state: number): void {
  if (state === PageState.GAP) throw new Restart("trimmed");
  if (state === PageState.OTHER_HISTORY) throw new Restart("other_history");
}

function toPut(keyBytes: Uint8Array, valueBytes: Uint8Array): Put {
  const put: Put = { type: "put", key: decodeKeys(keyBytes), keyBytes, value: toText(valueBytes), valueBytes };
  return guardText(put, "value", "valueBytes");
}

function toChange({ topic, request: { op }, value }: RawEntry): Put | Delete {
  if (topic === "delete") return { type: "delete", key: decodeKeys(op), keyBytes: op };
  check(topic === "put" && value, "a change is neither a put nor a delete");
  return toPut(op, value);
}

/** Decodes a page of the state, or returns undefined if the question's position belongs to another history. */
export function parseEntries(encoded: Uint8Array) {
  const r = new Reader(encoded);
  const state = r.uint(1);
  if (state === PageState.OTHER_HISTORY) return undefined;
  check(state === PageState.ENTRIES, `a page of entries has the unknown state ${state}`);

  const at: Position = { batch: r.uint(8) + 1, index: 0, stamp: r.take(STAMP_SIZE).slice() };
  const more = r.uint(1) !== 0;
  const next = r.sized();
  // Each entry gets its own bytes, or one that the caller keeps would hold the whole page in memory.
  const puts = r.list(encoded.length, () => toPut(r.sized().slice(), r.sized().slice()));
  r.end();
  return { at, next: more ? next : undefined, puts, short: more && encoded.length < SHORT_PAGE };
}

/** Yields the items of a mirror, a page at a time. */
export async function* mirror(
  pager: Pager,
  prefix: string | Uint8Array,
  mark: string,
): AsyncGenerator<MirrorItem[], never> {
  const bytes = encodeKey(prefix);
  if (bytes.length > MAX_PREFIX) {
    throw new ConfigError(`a prefix may have at most ${MAX_PREFIX} bytes, got ${bytes.length}`);
  }

  const clusterTag = toHex(pager.cluster.members.cluster.subarray(0, 8));
  const prefixTag = toHex((await platform.sha256([bytes])).subarray(0, 8));
  let start = parseMark(mark, clusterTag, prefixTag);

  for (let rest = 0; ; rest = Math.min(Math.max(2 * rest, FIRST_PAUSE), LONGEST_PAUSE)) {
    // The first Synced must reflect every write that was answered before the call.
    const now = await pager.position();
    const copy = new Copy(pager, bytes, `_${clusterTag}_${prefixTag}`, now.next);
    try {
      yield* copy.run(start);
    } catch (error) {
      if (!(error instanceof Restart)) throw error;
      start = error.reason;
    }

    // If the history never lasts as long as a copy takes, the copies must not follow each other at full speed.
    if (copy.syncedAt !== undefined) rest = 0;
    await pager.run((signal) => pause(rest, signal));
  }
}

/** Returns the position from which a stored copy can be continued, or the reason why a fresh one is needed. */
function parseMark(mark: string, clusterTag: string, prefixTag: string): Position | Reset["reason"] {
  if (mark === "") return "new";

  const parts = MARK.exec(String(mark).trim().toLowerCase());
  if (!parts) {
    throw new ConfigError(
      `from must be the mark of a "synced" item, or undefined for a new copy, got "${printable(String(mark))}"`,
    );
  }

  const [, batch, stamp = "", cluster, prefix] = parts;
  if (cluster !== clusterTag) return "other_cluster";
  if (prefix !== prefixTag) return "other_prefix";
  return { batch: Number(batch), index: 0, stamp: fromHex(stamp) };
}

/** One copy, for as long as it can be continued. */
class Copy {
  /** When the last Synced was delivered. */
  syncedAt: number | undefined;
  /** The copy is not exact before this position. */
  #target: Position;
  /** The end of the last batch with changes, until a Synced covers it. */
  #unfinished: Position | undefined;

  constructor(
    readonly pager: Pager,
    readonly prefix: Uint8Array,
    readonly markSuffix: string,
    now: Position,
  ) {
    this.#target = now;
  }

  async *run(start: Position | Reset["reason"]): AsyncGenerator<MirrorItem[], never> {
    let at = this.#target;
    if (typeof start === "string") {
      yield* this.#entries(start);
    } else {
      // An earlier mark is checked along with the first page of changes.
      if (start.batch >= at.batch) await this.#checkPosition(start);
      at = start;
    }
    if (at.batch >= this.#target.batch) yield [this.#synced(at)];

    for (;;) {
      const awaited = this.syncedAt === undefined ? this.#target.batch - 1 : 0;
      const page = await this.pager.changes(resume(at), this.prefix, awaited);
      // Only the gap that a seal leaves has a stamp.
      if (page.state === PageState.GAP && page.next.stamp.some(Boolean)) throw new Restart("other_history");
      requireHistory(page.state);

      // A replica that is too old may leave no such gap, and its pages do not give it away. If a seal has dropped the
      // batches of the entries, the copy would then keep dropped writes, or wait for a batch that is gone.
      const idle = page.state === PageState.IDLE;
      const decisive = idle || page.next.batch >= this.#target.batch;
      if (this.syncedAt === undefined && decisive) await this.#checkPosition(this.#target);

      // If there is nothing new, the last page's mark may not have been due then, and no later one will replace it.
      if (!idle) at = page.next;
      yield idle ? this.#markIfNew(at) : this.#itemsOf(page);
    }
  }

  /** Has the copy start afresh unless a position is in the cluster's current history. */
  async #checkPosition(position: Position): Promise<void> {
    const page = await this.pager.position(resume(position));
    requireHistory(page.state);
  }

  async *#entries(reason: Reset["reason"]): AsyncGenerator<MirrorItem[], void> {
    // The Reset waits for the first page, so that a refusal does not cost the caller its copy.
    let opening: MirrorItem[] = [{ type: "reset", reason }];
    let start: Uint8Array | undefined = this.prefix;
    while (start) {
      const op: Uint8Array = concat([sized(resume(this.#target)), sized(this.prefix), sized(start)]);
      const page = await this.pager.ask(Subject.STATE, op, parseEntries, (page) => !!page?.short);
      if (!page) throw new Restart("other_history");

      this.#target = page.at;
      start = page.next;
      yield [...opening, ...page.puts];
      opening = [];
    }
  }

  #itemsOf({ entries, next }: Page): MirrorItem[] {
    const items: MirrorItem[] = [];
    for (const entry of entries) {
      items.push(...this.#finishBefore(entry.next.batch), toChange(entry));
      this.#unfinished = { batch: entry.next.batch + 1, index: 0, stamp: entry.next.stamp };
    }
    items.push(...this.#finishBefore(next.batch));

    // The mark of a quiet prefix must advance too, or the history would be trimmed beyond it.
    const due = this.syncedAt === undefined || performance.now() - this.syncedAt >= QUIET_INTERVAL;
    if (due) items.push(...this.#markIfNew(next));
    return items;
  }

  #markIfNew(at: Position): Synced[] {
    return at.index === 0 && at.batch >= this.#target.batch ? [this.#synced(at)] : [];
  }

  /** Reports the end of the last batch with changes, if it is earlier than the given one. */
  #finishBefore(batch: number): Synced[] {
    const end = this.#unfinished;
    if (!end || end.batch > batch) return [];

    this.#unfinished = undefined;
    return end.batch >= this.#target.batch ? [this.#synced(end)] : [];
  }

  #synced(end: Position): Synced {
    this.#target = { batch: end.batch + 1, index: 0, stamp: new Uint8Array() }; // No batch is reported twice.
    this.syncedAt = performance.now();
    return { type: "synced", batch: end.batch - 1, mark: resume(end) + this.markSuffix };
  }
}
