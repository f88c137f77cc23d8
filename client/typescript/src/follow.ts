// Fetches the verified pages of a feed, one after the other.

import { newQuestion, Subject } from "./answer.js";
import { type Cluster, PATIENCE } from "./cluster.js";
import { concat, printable, toBytes } from "./encoding.js";
import { ConfigError, isRefusal, OtherHistoryError } from "./errors.js";
import { type Gap, type Page, PageState, parsePage, plain, type RawEntry, resume } from "./feed.js";
import { Waiters } from "./gate.js";
import type { Endpoint } from "./transport.js";

/** How long a replica holds the question for a page while there is nothing new. */
export const LONG_POLL = 5000;
/** Every replica that runs this version of the rules can stamp its pages. */
const STAMPS_SINCE = 7;

/** Runs work with a signal that is aborted once the iteration has ended, or has waited for too long. */
export type Run = <T>(work: (signal: AbortSignal) => Promise<T>) => Promise<T>;
type Attempt<T> = (endpoint: Endpoint, signal: AbortSignal) => Promise<T>;

/** Asks the questions of one iteration. */
export class Pager {
  #slow: Endpoint | undefined;

  constructor(
    readonly cluster: Cluster,
    readonly run: Run,
  ) {}

  /** Asks a question that the replicas answer at once. */
  ask<T>(subject: number, op: Uint8Array, parse: (result: Uint8Array) => T, isShort?: (value: T) => boolean) {
    const attempt: Attempt<T> = async (endpoint, signal) => parse(await this.#askAt(endpoint, subject, op, signal));
    return this.#call(attempt, { declines: true }, isShort);
  }

  /** Asks whether a position is in the cluster's history. Without one, the page's next position is the present. */
  position(resume = ""): Promise<Page> {
    return this.ask(Subject.POSITION, toBytes(resume), (result) => parsePage(result, true));
  }

  /** Waits for the page that begins at a position. */
  page(subject: number, position: string, suffix: Uint8Array = new Uint8Array()): Promise<Page> {
    const { executed } = this.cluster;
    const [place = "", stamp = ""] = position.split("@");
    const changes = subject === Subject.CHANGES;

    const attempt: Attempt<Page> = async (endpoint, signal) => {
      try {
        const op = concat([toBytes(`${place}@${stamp}`), suffix]);
        return parsePage(await this.#askAt(endpoint, subject, op, signal), true);
      } catch (error) {
        // Refusals are not signed, so they must not cost a stamp unless some replicas may really lack stamps.
        const optional = !stamp && !changes && (this.cluster.config.rulesVersion ?? 0) < STAMPS_SINCE;
        const refused = isRefusal(error, "INVALID_ARGUMENT") || isRefusal(error, "UNAVAILABLE");
        if (!optional || !refused) throw error;
      }
      return parsePage(await this.#askAt(endpoint, subject, toBytes(place), signal), false);
    };

    const policy = { declines: changes, patience: LONG_POLL + PATIENCE };
    return this.#call(attempt, policy, (page) => page.next.batch <= executed);
  }

  /** Waits for a number of milliseconds, unless the iteration ends first. */
  pause(duration: number): Promise<void> {
    return this.run((signal) => {
      const waiters = new Waiters();
      const timer = setTimeout(() => waiters.wakeAll(), duration);
      return waiters.wait(signal).finally(() => clearTimeout(timer));
    });
  }

  async #askAt(endpoint: Endpoint, subject: number, op: Uint8Array, signal: AbortSignal): Promise<Uint8Array> {
    await this.cluster.reconfirmAt(endpoint, signal);
    const answer = await this.cluster.askAt(endpoint, newQuestion(subject, op), signal);
    return answer.result;
  }

  async #call<T>(
    attempt: Attempt<T>,
    policy: { declines: boolean; patience?: number },
    isShort?: (value: T) => boolean,
  ): Promise<T> {
    const served = async (endpoint: Endpoint, signal: AbortSignal) => {
      return { value: await attempt(endpoint, signal), endpoint };
    };
    const { value, endpoint } = await this.run((signal) =>
      this.cluster.call(signal, served, { ...policy, after: this.#slow, warns: true }),
    );

    // Short pages must not let one replica hold us back.
    this.#slow = isShort?.(value) ? endpoint : undefined;
    return value;
  }
}

/** Yields the items of the log or of the events, a page at a time. */
export async function* follow<T>(
  pager: Pager,
  subject: number,
  from: string,
  convert: (entry: RawEntry) => T,
): AsyncGenerator<(T | Gap)[], never> {
  let position = from === "now" ? resume((await pager.position()).next) : String(from);
  if (!/^\d+(\.\d+)?(@([0-9a-fA-F]{32})?)?$/.test(position)) {
    throw new ConfigError(
      `a position must look like "12.3", or be "now" or the resume of an item, got "${printable(position)}"`,
    );
  }

  for (;;) {
    const { state, next, entries } = await pager.page(subject, position);
    if (state === PageState.OTHER_HISTORY) {
      throw new OtherHistoryError(
        `position ${position} belongs to another history: the cluster has been restored from a backup, ` +
          "or sealed with a loss of batches or a change of their results, since. " +
          "Rebuild what you derived from the feed, or follow from a plain position",
      );
    }
    if (state === PageState.IDLE) continue;

    const gap: Gap = { type: "gap", position: position.replace(/@.*/, ""), next: plain(next), resume: resume(next) };
    yield state === PageState.GAP ? [gap] : entries.map(convert);
    position = resume(next);
  }
}
