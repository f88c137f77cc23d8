// Fetches the verified pages of a feed, one after the other.

import { newQuestion, Subject } from "./answer.js";
import { type Cluster, PATIENCE } from "./cluster.js";
import { concat, printable, toBytes, toHex } from "./encoding.js";
import { ConfigError, OtherHistoryError } from "./errors.js";
import { type Gap, type Page, PageState, parsePage, plain, type Position, type RawEntry, resume } from "./feed.js";
import type { Signal } from "./signal.js";
import type { Endpoint } from "./transport.js";
import { Turns } from "./turns.js";

/** How long a replica holds the question for a page while there is nothing new. */
export const LONG_POLL = 5000;
/** The same for a question about changes or a topic. */
const QUIET_PERIOD = 1000;
/** No prefix that the replicas accept is longer, nor is any topic. */
export const MAX_PREFIX = 1024;
/** The stamp of a position that is not known to follow any rollback. */
const BEFORE_ALL = "1".padStart(32, "0");
export const POSITION = /^\d{1,19}(\.\d{1,9})?(@([0-9a-fA-F]{32})?)?$/;

/** Runs work with a signal that is aborted once the iteration has ended, or has waited for too long. */
export type Run = <T>(work: (signal: Signal) => Promise<T>) => Promise<T>;
type Attempt<T> = (endpoint: Endpoint, signal: AbortSignal) => Promise<T>;

/** Dates a plain position, so that the replicas refuse it if a rollback may have used it again. */
function checked(position: string): string {
  const [place = "", stamp = ""] = position.split("@");
  return /[^0]/.test(stamp) || /^1(\.0)?$/.test(place) ? position : `${place}@${BEFORE_ALL}`;
}

export function otherHistory(position: string, { next }: Page): OtherHistoryError {
  const [place = "", stamp = ""] = position.split("@");
  if (/[^0]/.test(stamp.slice(0, 16))) {
    return new OtherHistoryError(
      `position ${position} belongs to another history: the cluster has been restored from a backup, ` +
        "or sealed with a loss of batches or a change of their results, since. " +
        "Rebuild what you derived from the feed, and follow it from the beginning",
    );
  }

  return new OtherHistoryError(
    `position ${place} may belong to another history, because a restore or a seal has used the positions after ` +
      `${plain(next)} again: continue from the resume of an item, or rebuild what you derived from the feed; ` +
      `if you are sure that the position dates from after the last recovery, pass ${place}@${toHex(next.stamp)}`,
  );
}

function pageOp(position: string, prefix: Uint8Array): Uint8Array {
  const [place = "", stamp = ""] = position.split("@");
  return concat([toBytes(`${place}@${stamp} `), prefix]);
}

/** Asks the questions of one iteration. */
export class Pager {
  readonly #turns = new Turns();

  constructor(
    readonly cluster: Cluster,
    readonly run: Run,
  ) {}

  /** Asks a question that the replicas do not hold back. */
  async ask<T>(
    subject: number,
    op: Uint8Array,
    parse: (result: Uint8Array) => T,
    isShort?: (value: T) => boolean,
    patience?: number,
  ) {
    const attempt: Attempt<T> = async (endpoint, signal) => parse(await this.#askAt(endpoint, subject, op, signal));
    const value = await this.#call(attempt, { declines: true, ...(patience ? { patience } : {}) });
    this.#judge({ useless: !!isShort?.(value) });
    return value;
  }

  /** Asks whether a position is in the cluster's history. Without one, the page's next position is the present. */
  position(resume = ""): Promise<Page> {
    return this.ask(Subject.POSITION, toBytes(resume), parsePage);
  }

  /** Returns the cursor that precedes all future items. */
  async now(): Promise<string> {
    return this.dated((await this.position()).next);
  }

  /** Throws if a position is not, or may not be, one of the current history. */
  async check(position: string): Promise<void> {
    const answer = await this.position(checked(position));
    if (answer.state === PageState.OTHER_HISTORY) throw otherHistory(position, answer);
  }

  /** Returns a cursor for a position of the current history, which has no stamp if it follows a gap. */
  async dated(at: Position): Promise<string> {
    if (at.stamp.some(Boolean) || at.batch <= 1) return resume(at);
    const { state, next } = await this.position(checked(plain(at)));
    return state === PageState.OTHER_HISTORY ? resume({ ...at, stamp: next.stamp }) : plain(at);
  }

  /** Waits for the changes at a position. Up to the batch `awaited`, a page is not held back for lack of any. */
  changes(position: string, prefix: Uint8Array, awaited: number): Promise<Page> {
    const op = pageOp(position, prefix);
    const attempt: Attempt<Page> = async (endpoint, signal) =>
      parsePage(await this.#askAt(endpoint, Subject.CHANGES, op, signal, awaited));
    return this.#poll(attempt, QUIET_PERIOD, { declines: true });
  }

  /** Waits for the page of the log or the events that begins at a position. */
  page(subject: number, position: string, topic = ""): Promise<Page> {
    const [place = "", stamp = ""] = position.split("@");
    const op = topic ? pageOp(position, toBytes(topic).subarray(0, MAX_PREFIX)) : toBytes(`${place}@${stamp}`);
    const attempt: Attempt<Page> = async (to, signal) => parsePage(await this.#askAt(to, subject, op, signal));
    return this.#poll(attempt, topic ? QUIET_PERIOD : LONG_POLL, { declines: false });
  }

  /** Waits for the next page. If there is nothing new, a correct replica says so only after `period` milliseconds. */
  async #poll(attempt: Attempt<Page>, period: number, { declines }: { declines: boolean }): Promise<Page> {
    const knownBatch = this.cluster.executed;
    const began = performance.now();
    const page = await this.#call(attempt, { declines, patience: period + PATIENCE });

    // A faulty replica could hold the feed back by leaving out batches that are known to exist.
    const endsEarly = page.next.batch <= knownBatch;
    // It could also keep the client asking at full speed, by saying "nothing new" without waiting.
    const isHasty = page.state === PageState.IDLE && performance.now() - began < period / 2;
    this.#judge({ useless: endsEarly || isHasty });
    return page;
  }

  async #askAt(to: Endpoint, subject: number, op: Uint8Array, signal: AbortSignal, number = 0): Promise<Uint8Array> {
    await this.cluster.reconfirmAt(to, signal);
    const answer = await this.cluster.askAt(to, newQuestion(subject, op, number), signal);
    return answer.result;
  }

  #call<T>(attempt: Attempt<T>, policy: { declines: boolean; patience?: number }): Promise<T> {
    return this.run((signal) => this.cluster.call(signal, attempt, { ...policy, turns: this.#turns, warns: true }));
  }

  /** After a useless page, has the next question go to another replica first. */
  #judge({ useless }: { useless: boolean }): void {
    if (useless) this.#turns.useless();
    else this.#turns.useful();
  }
}

/** Yields the items of the log, or of the events whose topics begin with `topic`, a page at a time. */
export async function* follow<T>(
  pager: Pager,
  subject: number,
  from: string,
  convert: (entry: RawEntry) => T,
  topic = "",
): AsyncGenerator<(T | Gap)[], never> {
  let position = from === "now" ? await pager.now() : String(from);
  if (!POSITION.test(position)) {
    throw new ConfigError(
      `a position must look like "12.3", or be "now" or the resume of an item, got "${printable(position)}"`,
    );
  }

  for (;;) {
    const page = await pager.page(subject, checked(position), topic);
    if (page.state === PageState.OTHER_HISTORY) throw otherHistory(position, page);
    if (page.state === PageState.IDLE) continue;

    if (page.state === PageState.GAP) {
      const gap = await passGap(pager, position, page.next);
      yield [gap];
      position = gap.next;
    } else {
      yield page.entries.filter((entry) => entry.topic.startsWith(topic)).map(convert);
      position = resume(page.next);
    }
  }
}

/** Returns the gap from a cursor up to `end`, with a resume that is valid until the next rollback. */
export async function passGap(pager: Pager, position: string, end: Position): Promise<Gap> {
  const next = await pager.dated(end);
  // The date may be that of a rollback which has come after the gap was signed.
  if (next !== resume(end)) await pager.check(position);
  return { type: "gap", position: position.replace(/@.*/, ""), next, resume: next };
}
