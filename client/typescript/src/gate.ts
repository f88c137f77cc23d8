// Makes calls wait for their turn.

import { unavailable } from "./errors.js";
import type { Signal } from "./signal.js";

/**
 * A client sends at most this many single reads at a time, as many shared ones, and as many single writes and groups
 * of each id. Each takes a connection.
 */
export const MAX_IN_FLIGHT = 64;
const LEAST_FOR_WAVES = 8;
const LONGEST_GATHERING = 20;

/** A queue of waiting calls. It holds at most one entry for each call that the program has made. */
export class Waiters {
  readonly #waiting = new Set<() => void>();

  /** Waits to be woken, and throws an UnavailableError if the signal is aborted first. */
  wait(signal: Signal): Promise<void> {
    return new Promise((resolve, reject) => {
      const end = () => {
        this.#waiting.delete(end);
        signal.removeEventListener("abort", end);
        if (signal.aborted) reject(unavailable(signal));
        else resolve();
      };
      this.#waiting.add(end);
      signal.addEventListener("abort", end);
      if (signal.aborted) end();
    });
  }

  /** Wakes the call that has waited longest, and reports whether there was one. */
  wakeOne(): boolean {
    const [first] = this.#waiting;
    first?.();
    return first !== undefined;
  }

  wakeAll(): void {
    for (const wake of this.#waiting) wake();
  }
}

/** A fair semaphore whose limit may change. */
export class Gate {
  inside = 0;
  readonly #waiters = new Waiters();

  constructor(readonly limit: () => number) {}

  async enter<T>(signal: Signal, work: () => Promise<T>): Promise<T> {
    if (this.inside < this.limit()) this.inside++;
    else await this.#waiters.wait(signal);
    try {
      return await work();
    } finally {
      this.inside--;
      while (this.inside < this.limit() && this.#waiters.wakeOne()) this.inside++;
    }
  }
}

/** Makes a busy client's requests leave together. If they trickled out, each would be ordered in its own batch. */
export class Waves {
  readonly #gathered: (() => void)[] = [];
  #timer: ReturnType<typeof setTimeout> | undefined;

  /** Waits briefly until half of the requests in flight have gathered. */
  join(inFlight: number): Promise<void> {
    return new Promise((resolve) => {
      const size = this.#gathered.push(resolve);
      if (inFlight < LEAST_FOR_WAVES || 2 * size >= inFlight) this.#release();
      else if (size === 1) this.#timer = setTimeout(() => this.#release(), LONGEST_GATHERING);
    });
  }

  #release(): void {
    clearTimeout(this.#timer);
    for (const leave of this.#gathered.splice(0)) leave();
  }
}
