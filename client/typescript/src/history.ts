// Lists the changes of one key, with their authors (docs/internals/mirror.md).

import { Subject } from "./answer.js";
import { concat, printable, toBytes, toText } from "./encoding.js";
import { check, ConfigError } from "./errors.js";
import { type Gap, type Page, PageState, parsePage, placeOf, type Position, type RawEntry, resume } from "./feed.js";
import { otherHistory, type Pager, passGap, POSITION } from "./follow.js";
import { encodeKey } from "./kv.js";
import { MAX_KEY } from "./refusal.js";
import { guardText } from "./text.js";

/** How long a search may wait for one page, unless the caller says otherwise. */
export const HISTORY_TIMEOUT = 60_000;
const PROGRESS_INTERVAL = 1000;
/** A busy replica takes about this long for a page. */
const SEARCH_PATIENCE = 2000;

/** A put or a delete of an entry. */
export interface Change {
  readonly type: "put" | "delete";
  /** The batch, and the index among all its changes, such as "12.3". */
  readonly position: string;
  readonly time: Date;
  /** The client id of the request, unless the change has a cause. */
  readonly client: string | undefined;
  /** The number of that request. Pass it to `receipt`, together with the client id. */
  readonly number: number | undefined;
  /** The organisation that the client belonged to at the time, if that is known. */
  readonly organisation: string | undefined;
  /** What has made a change that has no request: "expiry", "timer" or "upgrade". */
  readonly cause: string | undefined;
  /** The value of a put. */
  readonly value: Uint8Array | undefined;
  /** The value as text. Reading it throws a TypeError if that is not UTF-8. */
  readonly text: string | undefined;
  /** Store this, and pass it as `from` to continue after this item. */
  readonly resume: string;
}

/** A long search has finished with the batch `searched`, and will end with the batch `last`. */
export interface Progress {
  readonly type: "progress";
  readonly searched: number;
  readonly last: number;
  /** Store this, and pass it as `from` to continue after this item. */
  readonly resume: string;
}

/** The search is complete, up to the batch `last`. */
export interface End {
  readonly type: "end";
  readonly last: number;
  /** Store this, and pass it as `from` to get only the later changes. */
  readonly resume: string;
}

function toChange(entry: RawEntry): Change {
  const { topic, request } = entry;
  check((topic === "put" || topic === "delete") && entry.value, "a change is neither a put nor a delete");

  const { position, time, resume } = placeOf(entry);
  const value = topic === "put" ? entry.value : undefined;
  const who = toText(request.op) || undefined; // This is the client's organisation, or the cause if there is no client.
  const author = request.client
    ? { client: request.client, number: request.number, organisation: who, cause: undefined }
    : { client: undefined, number: undefined, organisation: undefined, cause: who };
  const change: Change = { type: topic, position, time, ...author, value, text: value && toText(value), resume };
  return guardText(change, "text", "value");
}

const isGap = (page: Page) => page.state === PageState.GAP;

/** Yields the changes of a key, a page at a time. */
export async function* history(
  pager: Pager,
  key: string | Uint8Array,
  from: string,
): AsyncGenerator<(Change | Gap | Progress | End)[], void> {
  const wanted = encodeKey(key);
  if (wanted.length > MAX_KEY) throw new ConfigError(`a key may have at most ${MAX_KEY} bytes, got ${wanted.length}`);
  let at = String(from) || "1.0";
  if (!POSITION.test(at)) {
    throw new ConfigError(`from must look like "12.3", or be the resume of an item, got "${printable(at)}"`);
  }
  if (parseInt(at, 10) === 0) at = "1.0"; // There is no batch 0.

  if (at !== "1.0") await pager.check(at);
  const last = (await pager.position()).next.batch - 1;
  const start = at.replace(/@.*/, "");
  const [batch = 0, index = 0] = start.split(".").map(Number);
  if (batch > (index > 0 ? last : last + 1)) {
    throw new ConfigError(`position ${start} is in the future: the cluster's last batch is ${last}`);
  }

  let reported = performance.now();
  let gap: { before: string; end: Position } | undefined;

  for (let done = false; !done;) {
    // A replica says where its gap ends, so a faulty one could lead the search through it a batch at a time.
    const op = concat([toBytes(`${at} ${last} `), wanted]);
    const page = await pager.ask(Subject.WRITES, op, parsePage, isGap, SEARCH_PATIENCE);
    if (page.state === PageState.OTHER_HISTORY) throw otherHistory(at, page);

    const before = gap?.before ?? at;
    at = resume(page.next);
    done = page.next.batch > last;

    // Replicas end a gap at different batches, so it is held back until its true end is known.
    if (isGap(page)) {
      gap = { before, end: page.next };
      if (!done) continue;
    }

    const items: (Change | Gap | Progress | End)[] = page.entries.map(toChange);
    if (gap) {
      const passed = await passGap(pager, gap.before, gap.end);
      if (isGap(page)) at = passed.next;
      items.unshift(passed);
      gap = undefined;
    }
    if (done) {
      items.push({ type: "end", last, resume: at });
    } else if (performance.now() - reported >= PROGRESS_INTERVAL) {
      items.push({ type: "progress", searched: page.next.batch - 1, last, resume: at });
      reported = performance.now();
    }
    yield items;
  }
}
