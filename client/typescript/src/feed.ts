// The pages of the log and of the events (docs/internals/answers.md).

import { Reader, toText } from "./encoding.js";
import { check } from "./errors.js";

export const PageState = { ENTRIES: 0, GAP: 1, IDLE: 2 } as const;

interface Item {
  /** The place in the feed, such as "12.3". */
  readonly position: string;
  /** The position from which to resume after this item. */
  readonly next: string;
}

/** An event that the application has emitted. */
export interface FeedEvent extends Item {
  readonly type: "event";
  readonly time: Date;
  readonly topic: string;
  /** The data, unless it was too large for the history. */
  readonly data: Uint8Array | undefined;
  /** The data, decoded as UTF-8. */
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

export type RawEntry = ReturnType<typeof readEntry>;

export function parsePage(encoded: Uint8Array) {
  const r = new Reader(encoded);
  const state = r.uint(1);
  check(state <= PageState.IDLE, `a page has the unknown state ${state}`);
  const next = `${r.uint(8)}.${r.uint(4)}`;
  const entries = r.list(encoded.length, () => readEntry(r));
  r.end();
  return { state, next, entries };
}

function readEntry(r: Reader) {
  const [batch, index, time] = [r.uint(8), r.uint(4), new Date(r.uint(8) / 1000)];
  const request = { client: toText(r.sized()), number: r.uint(8), op: r.sized().slice() };
  const [topic, value, unknown, omitted] = [toText(r.sized()), r.sized().slice(), r.uint(1), r.uint(8)];
  if (omitted) r.take(32);
  const place = { position: `${batch}.${index}`, next: `${batch}.${index + 1}`, time };
  return { place, request, topic, value: unknown || omitted ? undefined : value };
}

export function toEvent({ place, topic, value }: RawEntry): FeedEvent {
  return { type: "event", ...place, topic, data: value, text: value && toText(value) };
}

export function toLogEntry({ place, request, value }: RawEntry): LogEntry {
  return { type: "entry", ...place, ...request, result: value };
}
