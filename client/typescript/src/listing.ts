// Lists the keys of one moment, however many pages they need (docs/internals/client.md#the-libraries).

import { RefusedError, UnavailableError } from "./errors.js";
import { PageState, type Position, resume } from "./feed.js";
import type { Pager } from "./follow.js";
import { decodeKeys, encodeKey } from "./kv.js";
import { pause } from "./signal.js";

const ATTEMPTS = 5;
const PAUSE = 50;

/** Returns the page of keys that follows a key, and whether there are more. */
export type KeysAfter = (after: Uint8Array) => Promise<{ keys: string[]; more: boolean | undefined }>;

export async function listKeys(keysAfter: KeysAfter, pager: Pager, prefix: Uint8Array): Promise<string[]> {
  const first = await keysAfter(new Uint8Array());
  if (!first.more) return first.keys;

  for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
    await pager.run((signal) => pause(attempt * PAUSE, signal));
    const start = (await pager.position()).next;
    const keys = await readPages(keysAfter);
    const end = (await pager.position()).next;
    if (resume(start) === resume(end) || (await applyChanges(pager, prefix, keys, start, end))) return sorted(keys);
  }

  throw new UnavailableError(
    `the list needs several pages, and the cluster changed while they were read, ${ATTEMPTS} times in a row; ` +
      "to make up for that, a client must be able to mirror the application kv or program (see docs/feeds.md): " +
      "use page if the keys need not be those of one moment",
  );
}

async function readPages(keysAfter: KeysAfter): Promise<Set<string>> {
  const keys: string[] = [];
  for (;;) {
    const page = await keysAfter(encodeKey(keys.at(-1) ?? ""));
    keys.push(...page.keys);
    if (!page.more) return new Set(keys);
  }
}

/** Turns keys that were read between two positions into those at the second, and reports whether that was possible. */
async function applyChanges(pager: Pager, prefix: Uint8Array, keys: Set<string>, start: Position, end: Position) {
  // Another application may store other keys than those that it lists. A position goes back only after a seal.
  const { stateMachine = "" } = pager.cluster.config;
  if (!["kv", "program"].includes(stateMachine) || end.batch <= start.batch) return false;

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
