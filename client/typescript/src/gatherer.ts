// Gathers concurrent calls, so that they share one request and one signed answer.

import { unavailable } from "./errors.js";
import { platform } from "./platform.js";
import { type Signal, Stopper } from "./signal.js";

/** Calls wait for each other only while this many requests are under way. */
const AT_ONCE = 2;
/** They wait for at most this many milliseconds, so a slow or distant request does not hold up later ones. */
const LONGEST_WAIT = 20;

export interface Limits {
  calls: number;
  bytes: number;
}

/** The request of some calls. It is aborted once none of them waits for it. */
export class Trip extends Stopper {
  /** Says what each endpoint has done so far, for the error of a caller that gives up. */
  report = (): string => "";

  constructor(public callers: number) {
    super();
  }
}

interface Call<Item, Result> {
  item: Item;
  size: number;
  trip?: Trip;
  resolve(result: Result | undefined): void;
  reject(error: unknown): void;
}

/** The calls that have not left yet. They fit into one request, because a full one leaves at once. */
export class Gatherer<Item, Result> {
  readonly #waiting = new Set<Call<Item, Result>>();
  #bytes = 0;
  #underWay = 0;
  /** When the last request left. */
  #departed = 0;
  /** How many calls the last request to end has served. */
  #returned = Infinity;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(
    readonly limits: Limits,
    /** Makes a request, and returns the results in the order of the items. Any of them may be missing. */
    readonly send: (items: Item[], trip: Trip) => Promise<(Result | undefined)[]>,
  ) {}

  /** Returns an item's result from a request that leaves after this call. The signal ends only this call's wait. */
  join(item: Item, size: number, signal: Signal): Promise<Result | undefined> {
    if (signal.aborted) return Promise.reject(unavailable(signal));

    return new Promise((resolve, reject) => {
      const call = { item, size, resolve, reject };
      // Each call of a client has a signal of its own, so the listener need not be removed.
      signal.addEventListener("abort", () => this.#giveUp(call, signal));
      this.#add(call);
    });
  }

  #add(call: Call<Item, Result>): void {
    if (this.#bytes + call.size > this.limits.bytes) this.#leave();
    this.#waiting.add(call);
    this.#bytes += call.size;

    if (this.#waiting.size >= this.limits.calls) this.#leave();
    // The callers that one answer has woken all return before this runs, so they stay together without a timer.
    else if (this.#waiting.size === 1) platform.soon(() => this.#leaveOrWait());
  }

  #giveUp(call: Call<Item, Result>, signal: Signal): void {
    const { trip } = call;
    call.reject(unavailable(signal, trip?.report()));

    if (this.#waiting.delete(call)) this.#bytes -= call.size;
    if (this.#waiting.size === 0) this.#stopTimer();
    if (trip && --trip.callers === 0) trip.abort(signal.reason);
  }

  #leaveOrWait(): void {
    // A distant client has many requests under way. Once the callers of one are back, there is nobody to wait for.
    const areBack = this.#waiting.size >= this.#returned && performance.now() - this.#departed >= LONGEST_WAIT;
    if (this.#underWay < AT_ONCE || areBack) this.#leave();
    else if (this.#waiting.size > 0) this.#timer ??= setTimeout(() => this.#leave(), LONGEST_WAIT);
  }

  /** Sends off all waiting calls. The next call to arrive begins a new wait. */
  #leave(): void {
    const calls = [...this.#waiting];
    this.#waiting.clear();
    this.#bytes = 0;
    this.#stopTimer();
    if (calls.length > 0) void this.#travel(calls);
  }

  async #travel(calls: Call<Item, Result>[]): Promise<void> {
    const trip = new Trip(calls.length);
    for (const call of calls) call.trip = trip;
    const items = calls.map(({ item }) => item);

    this.#underWay++;
    this.#departed = performance.now();
    try {
      const results = await this.send(items, trip);
      calls.forEach((call, i) => call.resolve(results[i]));
    } catch (error) {
      for (const call of calls) call.reject(error);
    }

    this.#underWay--;
    this.#returned = calls.length;
    if (this.#waiting.size > 0) platform.soon(() => this.#leaveOrWait());
  }

  #stopTimer(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }
}
