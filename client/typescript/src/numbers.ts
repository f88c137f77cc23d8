// Chooses the request numbers of a client id that any number of processes may share (docs/internals/client.md).

import { MAX_IN_FLIGHT, Waiters } from "./gate.js";
import type { Signal } from "./signal.js";

/** A new id begins at the time in microseconds, rounded down to about an hour so that all processes begin together. */
const FIRST_SPAN = 2 ** 32;
/** Lower numbers were chosen by a caller. */
const LEAST_FROM_CLOCK = 2 ** 49;
const FIRST_STEP = 16;
/** Each success adds one, so processes that start together notice each other before they are busy. */
const FIRST_ROOM = 4;
/** Each collision doubles the step, and each success multiplies it by this, so about one request in 15 collides. */
const DECAY = 0.95;
/** An operation that has lost more numbers than this aims ahead of the other processes. */
const PATIENT_LOSSES = 3;
// These say for how many milliseconds the id's highest number counts as known.
const LIFETIME_ALONE = 5000;
const LIFETIME_SHARED = 1000;

/**
 * The numbers of one client id. They affect only how often a request must be repeated, never its safety.
 *
 * Executing a request closes all numbers that are a window or more below its own. So each number is only a small,
 * random step above the highest one known, and no request may get a window ahead of one that is still being sent.
 */
export class Numbers {
  /** Whether any number has been chosen. */
  used = false;
  /** Whether another process has been seen to use the id. */
  shared = false;
  #next = 0;
  #step = 1;
  #room = FIRST_ROOM;
  #heard = -Infinity;
  /** The numbers that are being sent or wait for their turn, in ascending order. */
  readonly #held: number[] = [];
  readonly #waiters = new Map<number, Waiters>();

  constructor(
    readonly window: number,
    /** How many requests may be in flight at most. */
    readonly most = MAX_IN_FLIGHT,
  ) {}

  /** Whether the cluster must be asked for the id's next number before one is chosen. */
  get stale(): boolean {
    return Math.abs(Date.now() - this.#heard) > (this.shared ? LIFETIME_SHARED : LIFETIME_ALONE);
  }

  /** How many requests may be in flight. Processes that often collide leave room for each other. */
  get room(): number {
    return Math.max(1, Math.min(this.#room, Math.floor(this.window / 2 / this.#step)));
  }

  /** Records the id's next number according to a verified answer. */
  learn(next: number): void {
    if (next < LEAST_FROM_CLOCK) next = this.#next || Math.floor((Date.now() * 1000) / FIRST_SPAN) * FIRST_SPAN;
    this.#next = Math.max(this.#next, next);
    this.#heard = Date.now();
  }

  /** Returns a number for an operation that has already lost the given count of numbers. */
  take(losses = 0): number {
    let step = this.used ? Math.floor(this.#step) : FIRST_STEP;
    // A distant process would otherwise never catch up with a near, busy one.
    if (losses > PATIENT_LOSSES) step += (this.window / 8) * 2 ** Math.min(losses - PATIENT_LOSSES, 9);
    this.used = true;
    this.#next += Math.floor(Math.random() * step);
    return this.#next++;
  }

  /** Records an executed request. The hint is one endpoint's claim of the next number, so it cannot lead far. */
  succeed(number: number, hint: number): void {
    this.#step = Math.max(1, this.#step * DECAY);
    this.#room = Math.min(this.#room + 1, this.most);
    if (hint > Math.max(this.#next, number + this.window / 4)) this.#heard = -Infinity;
    else if (number < this.#next && !this.stale && (hint > 0 || !this.shared)) this.learn(hint);
  }

  /** Records that another process has used a number, or has closed it. */
  lose(collided: boolean): void {
    this.#heard = -Infinity;
    this.shared = true;
    if (collided) this.#step = Math.max(1, Math.min(Math.max(2 * this.#step, FIRST_STEP), this.window / 4));
  }

  /** Keeps this process's other requests from closing a number during some work. */
  async hold<T>(number: number, work: () => Promise<T>): Promise<T> {
    this.keep(number);
    try {
      return await work();
    } finally {
      this.release(number);
    }
  }

  /** Holds a number until it is released. */
  keep(number: number): void {
    this.#held.splice(this.#held.findLastIndex((other) => other <= number) + 1, 0, number);
  }

  release(number: number): void {
    this.#held.splice(this.#held.indexOf(number), 1);
    const limit = (this.#held[0] ?? Infinity) + this.window;
    for (const [waiting, waiters] of this.#waiters) {
      if (waiting >= limit) continue;
      this.#waiters.delete(waiting);
      waiters.wakeAll();
    }
  }

  /** Waits until a held number is close enough to the lowest one. */
  async awaitTurn(number: number, signal: Signal): Promise<void> {
    while (number >= (this.#held[0] ?? number) + this.window) {
      const waiters = this.#waiters.get(number) ?? new Waiters();
      this.#waiters.set(number, waiters);
      await waiters.wait(signal);
    }
  }
}
