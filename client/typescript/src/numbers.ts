// Chooses the request numbers of a client id that any number of processes may share (docs/internals/client.md).

import { Gate, MAX_IN_FLIGHT, Waiters } from "./gate.js";
import type { Signal } from "./signal.js";

/** A new id begins at the time in microseconds, rounded down to about an hour so that all processes begin together. */
const FIRST_SPAN = 2 ** 32;
/** Lower numbers were chosen by a caller. */
const LEAST_FROM_CLOCK = 2 ** 49;
const FIRST_STEP = 16;
/** Each success allows one more single write, so processes that start together meet before they are busy. */
const FIRST_ROOM = 4;
/** One in this many numbers of the window is left to the renewals of locks. */
const RENEWALS_SHARE = 8;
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
  #next: number;
  /** The numbers below this are closed, so there is no need to protect them. */
  #open = 0;
  #step = 1;
  #room = FIRST_ROOM;
  #heard = -Infinity;
  /** The numbers that are being sent or wait for their turn, in ascending order. */
  readonly #held: number[] = [];
  readonly #line = new Gate(() => 1);
  /** These wait for the end of the window to move. */
  readonly #waiters = new Waiters();
  readonly #reserved: number;

  constructor(
    readonly window: number,
    first = 0,
  ) {
    this.#next = first;
    this.#reserved = Math.floor(window / RENEWALS_SHARE);
  }

  /** Whether the id's next number has not been heard of lately. */
  get stale(): boolean {
    return Math.abs(Date.now() - this.#heard) > (this.shared ? LIFETIME_SHARED : LIFETIME_ALONE);
  }

  /** Whether nothing suggests that another process uses the id, so that even a stale number is worth a try. */
  get undisturbed(): boolean {
    return !this.shared && this.#heard > -Infinity;
  }

  /** Returns how many writes may be in flight. Processes that often collide leave room for each other. */
  room(grouped: boolean): number {
    const room = Math.floor(this.window / 2 / this.#step);
    return Math.max(1, grouped ? room : Math.min(room, this.#room));
  }

  /** Begins anew, because the processes that once used the id may have left it. */
  forgetOthers(): void {
    this.shared = false;
    this.#step = 1;
  }

  /** Records the id's next number according to a verified answer. */
  learn(next: number): void {
    this.#open = Math.max(this.#open, next - this.window);
    this.#waiters.wakeAll();

    if (next < LEAST_FROM_CLOCK) next = this.#next || Math.floor((Date.now() * 1000) / FIRST_SPAN) * FIRST_SPAN;
    this.#next = Math.max(this.#next, next);
    this.#heard = Date.now();
  }

  /** Returns a number for an operation that has already lost the given count of numbers. */
  take(losses = 0): number {
    return this.#take(this.#gap(losses));
  }

  /**
   * Like `take`, but waits rather than use the end of the window, which a slow write may keep from moving. The caller
   * must release the number.
   */
  keepInTurn(losses: number, signal: Signal): number | Promise<number> {
    const gap = this.#gap(losses);
    if (this.#line.inside === 0 && this.#fits(gap)) return this.#keep(this.#take(gap));
    return this.#line.enter(signal, async () => {
      while (!this.#fits(gap)) await this.#waiters.wait(signal);
      return this.#keep(this.#take(gap));
    });
  }

  /** Like `keepInTurn`, but does not wait, and uses the end of the window sparingly. */
  keepForRenewal(losses: number): number {
    const left = Math.max(0, this.#end - this.#next);
    return this.#keep(this.#take(Math.min(this.#gap(losses), Math.floor(left / RENEWALS_SHARE))));
  }

  /** Records an executed request. The hint is one endpoint's claim of the next number, so it cannot lead far. */
  succeed(number: number, hint: number): void {
    this.#step = Math.max(1, this.#step * DECAY);
    this.#room = Math.min(this.#room + 1, MAX_IN_FLIGHT);
    if (hint > Math.max(this.#next, number + this.window / 4)) this.#heard = -Infinity;
    else if (number < this.#next && !this.stale && (hint > 0 || !this.shared)) {
      this.learn(Math.min(hint, this.#end - this.#reserved));
    }
  }

  /** Records that another process has used a number, or has closed it. */
  lose(collided: boolean): void {
    this.#heard = -Infinity;
    this.shared = true;
    if (collided) this.#step = Math.max(1, Math.min(Math.max(2 * this.#step, FIRST_STEP), this.window / 4));
  }

  /** Keeps this process's other requests from closing a number during some work. */
  async hold<T>(number: number, work: () => Promise<T>): Promise<T> {
    this.#keep(number);
    try {
      return await work();
    } finally {
      this.release(number);
    }
  }

  release(number: number): void {
    this.#held.splice(this.#held.indexOf(number), 1);
    this.#waiters.wakeAll();
  }

  /** Waits until a held number is close enough to the lowest one. */
  async awaitTurn(number: number, signal: Signal): Promise<void> {
    while (number >= this.#end) await this.#waiters.wait(signal);
  }

  /** The lowest number that would close a held one. */
  get #end(): number {
    return (this.#held.find((number) => number >= this.#open) ?? Infinity) + this.window;
  }

  #gap(losses: number): number {
    let step = this.used ? Math.floor(this.#step) : FIRST_STEP;
    // A distant process would otherwise never catch up with a near, busy one.
    if (losses > PATIENT_LOSSES) step += (this.window / 8) * 2 ** Math.min(losses - PATIENT_LOSSES, 9);
    return Math.floor(Math.random() * step);
  }

  #fits(gap: number): boolean {
    return gap < this.#end - this.#reserved - this.#next;
  }

  #take(gap: number): number {
    this.used = true;
    this.#next += gap;
    return this.#next++;
  }

  #keep(number: number): number {
    this.#held.splice(this.#held.findLastIndex((other) => other <= number) + 1, 0, number);
    return number;
  }
}
