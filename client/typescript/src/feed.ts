// The items of the feeds, and the encoding of their pages (docs/internals/answers.md).

import { concat, Reader, toHex, toText, u64 } from "./encoding.js";
import { check } from "./errors.js";
import { guardText } from "./text.js";

export const PageState = { ENTRIES: 0, GAP: 1, IDLE: 2, OTHER_HISTORY: 3 } as const;
export const STAMP_SIZE = 16;
const ERA_SIZE = 8;

interface Item {
  /** The place in the feed, such as "12.3". */
  readonly position: string;
  /** The same as `resume`. */
  readonly next: string;
  /** Store this, and pass it as `from` to continue after this item. The client always sets it. */
  readonly resume?: string;
}

/** An event that the application has emitted. */
export interface FeedEvent extends Item {
  readonly type: "event";
  readonly time: Date;
  readonly topic: string;
  /** The data, unless it was too large for the history. */
  readonly data: Uint8Array | undefined;
  /** The data as text. Reading it throws a TypeError if that is not UTF-8. */
  readonly text: string | undefined;
}

/** An executed operation. */
export interface LogEntry extends Item {
  readonly type: "entry";
  readonly time: Date;
  readonly client: string;
  readonly number: number;
  readonly op: Uint8Array;
  /** The result, unless the history lacks it. */
  readonly result: Uint8Array | undefined;
}

/** The replicas no longer have the items from `position` up to `next`. */
export interface Gap extends Item {
  readonly type: "gap";
}

/** A place in a feed. Its stamp, if it has one, names the last batch that lies wholly or partly before it. */
export interface Position {
  readonly batch: number;
  readonly index: number;
  readonly stamp: Uint8Array;
}

export function plain({ batch, index }: Position): string {
  return `${batch}.${index}`;
}

export function resume(position: Position): string {
  return position.stamp.some(Boolean) ? `${plain(position)}@${toHex(position.stamp)}` : plain(position);
}

/** All feeds use one encoding, and the feed decides what the fields mean. */
export type RawEntry = ReturnType<typeof readEntry>;
export type Page = ReturnType<typeof parsePage>;

/** Decodes a page, which ends with its stamp. */
export function parsePage(encoded: Uint8Array) {
  const stamp = encoded.slice(-STAMP_SIZE);
  const r = new Reader(encoded);
  const state = r.uint(1);
  check(state <= PageState.OTHER_HISTORY, `a page has the unknown state ${state}`);

  const next: Position = { batch: r.uint(8), index: r.uint(4), stamp };
  const entries = r.list(encoded.length, () => readEntry(r, stamp.subarray(0, ERA_SIZE)));
  r.take(STAMP_SIZE);
  r.end();
  return { state, next, entries };
}

function readEntry(r: Reader, era: Uint8Array) {
  const [batch, index, micros] = [r.uint(8), r.uint(4), r.uint(8)];
  const request = { client: toText(r.sized()), number: r.uint(8), op: r.sized().slice() };
  const [topic, value, unknown, omitted] = [toText(r.sized()), r.sized().slice(), r.uint(1), r.uint(8)];
  if (omitted) r.take(32);

  const next: Position = { batch, index: index + 1, stamp: era.some(Boolean) ? concat([era, u64(micros)]) : era };
  return { next, micros, request, topic, value: unknown || omitted ? undefined : value };
}

export function placeOf({ next, micros }: RawEntry) {
  const position = `${next.batch}.${next.index - 1}`;
  return { position, next: resume(next), resume: resume(next), time: new Date(micros / 1000) };
}

export function toEvent(entry: RawEntry): FeedEvent {
  const { topic, value } = entry;
  const event: FeedEvent = { type: "event", ...placeOf(entry), topic, data: value, text: value && toText(value) };
  return guardText(event, "text", "data");
}

export function toLogEntry(entry: RawEntry): LogEntry {
  return { type: "entry", ...placeOf(entry), ...entry.request, result: entry.value };
}
