// Lists the keys of one moment, however many pages they need (docs/internals/libraries.md).

import { RefusedError, UnavailableError } from "./errors.js";
import { PageState, type Position, resume } from "./feed.js";
import type { Pager } from "./follow.js";
import { checkedKey, decodeKeys, encodeKey, keysAfter, type Read } from "./kv.js";
import { pause } from "./signal.js";

const ATTEMPTS = 5;
const PAUSE = 50;

export async function listKeys(read: Read, pager: Pager, name: string | Uint8Array): Promise<string[]> {
  const prefix = checkedKey(name, 0);
  const first = await keysAfter(read, prefix, new Uint8Array());
  if (!first.more) return first.keys;

  for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
    await pager.run((signal) => pause(attempt * PAUSE, signal));
    const start = (await pager.position()).next;
    const keys = await readPages(read, prefix);
    const end = (await pager.position()).next;
    if (resume(start) === resume(end) || (await applyChanges(pager, prefix, keys, start, end))) return sorted(keys);
  }

  throw new UnavailableError(
    `the list needs several pages, and the cluster changed while they were read, ${ATTEMPTS} times in a row; ` +
      "to make up for that, a client must be able to mirror the application kv (see docs/feeds.md): " +
      "use page if the keys need not be those of one moment",
  );
}

async function readPages(read: Read, prefix: Uint8Array): Promise<Set<string>> {
  const keys: string[] = [];
  for (;;) {
    const page = await keysAfter(read, prefix, encodeKey(keys.at(-1) ?? ""));
    keys.push(...page.keys);
    if (!page.more) return new Set(keys);
  }
}

/** Turns keys that were read between two positions into those at the second, and reports whether that was possible. */
async function applyChanges(pager: Pager, prefix: Uint8Array, keys: Set<string>, start: Position, end: Position) {
  // Another application may store other keys than those that it lists. A position goes back only after a seal.
  if (pager.cluster.config.stateMachine !== "kv" || end.batch <= start.batch) return false;

  for (let at = start; at.batch < end.batch;) {
    const page = await pager.changes(resume(at), prefix, end.batch - 1).catch((error: unknown) => {
      if (!(error instanceof RefusedError)) throw error;
    });
    if (!page || page.state !== PageState.ENTRIES) return false;

    for (const { next, topic, request } of page.entries) {
      if (next.batch >= end.batch) break;
      if (topic === "put") keys.add(decodeKeys(request.op));
      else keys.delete(decodeKeys(request.op));
    }
    at = page.next;
  }
  return true;
}

/** Sorts keys by their bytes, as the store does. JavaScript's own order differs beyond U+D7FF. */
function sorted(keys: Set<string>): string[] {
  const encoded = Array.from(keys, (key) => ({ key, bytes: String.fromCharCode(...encodeKey(key)) }));
  return encoded.sort((a, b) => (a.bytes < b.bytes ? -1 : 1)).map(({ key }) => key);
}
