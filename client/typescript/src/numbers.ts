/** The most requests of one client id that are sent at a time. */
const MAX_IN_FLIGHT = 32;

/**
 * Chooses the request numbers of one client id. Executing a request closes all numbers that are a window or more
 * below its own, so no request may get that far ahead of one that is still being sent.
 */
export class Numbers {
  /** Whether the cluster must be asked for its next number before one is chosen. */
  stale = true;
  #next = 0;
  /** The numbers within the window whose outcome is not known yet. */
  readonly #open = new Set<number>();
  /** The requests that are being sent or wait for their turn, sorted by number. */
  readonly #queue: { number: number; start: () => void }[] = [];

  constructor(readonly window: number) {}

  /** Whether any number has been chosen. */
  get used(): boolean {
    return this.#next > 0;
  }

  /** Records the next number according to the cluster, in case another program's clock was ahead of ours. */
  learn(next: number): void {
    // That program may still have a window of requests in flight.
    if (next > this.#next) this.#next = next + this.window;
    this.stale = false;
  }

  /**
   * Returns an unused number. Numbers follow the clock, in microseconds, so that they exceed those of any program that
   * used the id before. While a request is unsettled they only count up, because a jump would close its number.
   */
  take(): number {
    if (this.#open.size === 0) this.#next = Math.max(this.#next, Date.now() * 1000);
    this.#open.delete(this.#next - this.window);
    this.#open.add(this.#next);
    return this.#next++;
  }

  /** Records that a request need not be sent again. */
  settle(number: number): void {
    this.#open.delete(number);
  }

  /** Records that another program has used or closed a number. */
  lose(number: number): void {
    this.stale = true;
    for (const open of this.#open) if (open <= number) this.#open.delete(open);
  }

  /** Calls `send` once the number is close enough to the lowest one being sent, or the signal is aborted. */
  async inTurn<T>(number: number, signal: AbortSignal, send: () => Promise<T>): Promise<T> {
    const entry = { number, start: (): void => undefined };
    await new Promise<void>((resolve) => {
      entry.start = () => {
        resolve();
      };
      signal.addEventListener("abort", entry.start);
      if (signal.aborted) resolve();
      this.#queue.splice(this.#queue.findLastIndex((other) => other.number <= number) + 1, 0, entry);
      this.#admit();
    });
    try {
      return await send();
    } finally {
      signal.removeEventListener("abort", entry.start);
      this.#queue.splice(this.#queue.indexOf(entry), 1);
      this.#admit();
    }
  }

  #admit(): void {
    const limit = (this.#queue[0]?.number ?? 0) + this.window;
    for (const entry of this.#queue.slice(0, MAX_IN_FLIGHT)) if (entry.number < limit) entry.start();
  }
}
