// Orders a lock's writes among the other writes of its client.

import { Waiters } from "./gate.js";
import type { Signal } from "./signal.js";

/**
 * A renewal goes first, because the writes that wait would otherwise cost their holder the lock. A release goes last,
 * because the earlier writes must not run in the next holder's tenure.
 */
export type Place = "inTurn" | "first" | "last";

/** The writes that have not ended yet. It holds one entry for each call that the program has made. */
export class Backlog {
  readonly #writes = new Set<{ waiters?: Waiters }>();

  async including<T>(write: () => Promise<T>): Promise<T> {
    const entry: { waiters?: Waiters } = {};
    this.#writes.add(entry);
    try {
      return await write();
    } finally {
      this.#writes.delete(entry);
      entry.waiters?.wakeAll();
    }
  }

  /** Waits for the present writes. A place in their queue is not enough, since one may lose its number later. */
  async awaitEarlier(signal: Signal): Promise<void> {
    for (const entry of [...this.#writes]) {
      if (this.#writes.has(entry)) await (entry.waiters ??= new Waiters()).wait(signal);
    }
  }
}
