// Takes, renews and releases a lock by the recipe in docs/kv.md#locks.

import { type AtomicResult, type Condition, encodeSeconds, type Step } from "./atomic.js";
import { type Config, DEFAULT_MAX_DRIFT, DEFAULT_VIEW_CHANGE_TIMEOUT } from "./config.js";
import { concat, equal, printable, quoted, toBytes, toHex, toText } from "./encoding.js";
import {
  ApplicationError,
  ConditionError,
  ConfigError,
  describe,
  LockedError,
  LockLostError,
  PbftError,
  unavailable,
  UnavailableError,
  UnknownOutcomeError,
} from "./errors.js";
import { checkedKey, hasOldRules } from "./kv.js";
import { Line, SILENCE } from "./line.js";
import type { AtomicOptions, LockOptions } from "./options.js";
import { REFUSED_STEP } from "./phrases.js";
import type { Place } from "./places.js";
import { pause } from "./signal.js";
import { stopwatch } from "./stopwatch.js";

/** A key that expires can be no longer. */
const MAX_KEY = 256;
const NOT_OURS = "has expired, or somebody has deleted or overwritten it";
/** Whoever may write the key chooses its label, so that is only a claim. */
const LABEL = /^([A-Za-z0-9._@/-]{1,64}):/;

// The following times are in milliseconds.

/** A faulty primary can set the agreed time this far ahead. */
const EARLY_TIMERS = 250;
/** The safe time is what the margin leaves of the time to live. A renewal has two thirds of it. */
const DEFAULT_SAFE_TIME = 22_750;
/** Even this must leave a renewal room for a change of primary. */
const MIN_SAFE_TIME = 7250;
/** Up to as much again is added at random, so that waiters rarely find the lock free together. */
const POLL_PAUSE = 350;
/** A timer alone would be late after the machine has slept. */
const CLOCK_CHECK = 100;
const RENEWAL_PAUSE = 500;
/** How long a caller that does not have the lock still waits for a release. */
const RELEASE_GRACE = 2000;

/**
 * A lock that `Client.lock` has taken. It renews itself until it is released or lost, for which the event loop must not
 * be blocked for long.
 *
 * A process can be paused just after it has checked the lock. Send `fence` with whatever the lock protects, so that
 * the receiver can refuse a former holder.
 */
export interface Lock {
  /** The fencing number, which is higher than that of every earlier holder. */
  readonly fence: bigint;
  /** The value of the lock's key. As a condition of `atomic`, it makes a write depend on the lock. */
  readonly token: string;
  /** Is aborted as soon as the lock may be lost, or is released. Its reason says why. */
  readonly signal: AbortSignal;
  /** Reads the clock, and reports whether the lock is still held. Once this is false, it stays so. */
  held(): boolean;
  /**
   * Frees the lock if it is still this holder's. If the cluster cannot be reached, the lock expires by itself, so that
   * is no error. Further calls do nothing.
   *
   * @throws LockLostError if the lock was not held until now.
   */
  release(): Promise<void>;
}

/** What a lock needs from its client. */
export interface Store {
  config: Config;
  clientId: string;
  /** The client's usual timeout. */
  timeout: number;
  /** The client's lines, by the lock's key in hexadecimal. */
  lines: Map<string, Line>;
  atomic(steps: Step[], options: AtomicOptions, place?: Place): Promise<AtomicResult>;
  /** Runs work with a signal that is aborted by the timeout, by the caller, and when the client is closed. */
  call<T>(options: LockOptions, work: (signal: AbortSignal) => Promise<T>): Promise<T>;
}

function randomText(bytes: number): string {
  return toHex(crypto.getRandomValues(new Uint8Array(bytes)));
}

/** Describes a lock, and sends its operations. */
class Terms {
  readonly key: Uint8Array;
  readonly name: string;
  readonly label: string;
  readonly ttl: number;
  /** How long the key certainly lasts after a write was first sent. */
  readonly safe: number;
  readonly #counter: Uint8Array;
  readonly #ttlSeconds: number;

  constructor(
    readonly store: Store,
    key: string | Uint8Array,
    options: LockOptions,
  ) {
    const { stateMachine, maxDrift, viewChangeTimeout } = store.config;
    if (stateMachine && stateMachine !== "kv") {
      const remedy = 'create another cluster with "pbftd init DIR --app kv"';
      throw new ConfigError(`a lock needs the application kv, but the cluster runs "${stateMachine}": ${remedy}`);
    }

    const { counter } = options;
    this.key = checkedKey(key);
    this.name = `"${printable(toText(this.key))}"`;
    this.label = store.clientId.replace(/[^A-Za-z0-9._@/-]/gu, "_").slice(0, 64);
    this.#counter = counter === undefined ? concat([this.key, toBytes("/fence")]) : checkedKey(counter);
    if (this.key.length > MAX_KEY) {
      throw new ConfigError(`the key of a lock must have at most ${MAX_KEY} bytes, got ${this.key.length}`);
    }
    if (equal(this.#counter, this.key)) throw new ConfigError("the counter of a lock must be another key");

    // A faulty primary can backdate the write from the slowest correct clock, and expire the key by the fastest.
    const backdating = 2 * (maxDrift ?? DEFAULT_MAX_DRIFT) + (viewChangeTimeout ?? DEFAULT_VIEW_CHANGE_TIMEOUT);
    const margin = Math.round(backdating * 1000) + EARLY_TIMERS;
    const least = (margin + MIN_SAFE_TIME) / 1000;
    const { ttlSeconds = (margin + DEFAULT_SAFE_TIME) / 1000 } = options;
    encodeSeconds(ttlSeconds);
    if (!(ttlSeconds >= least)) {
      throw new ConfigError(
        `the ttlSeconds of a lock must be at least ${least}, got ${ttlSeconds}: a faulty primary can ` +
          `shorten it by ${margin / 1000} s, which is 2 * max_drift + view_change_timeout + 250 ms`,
      );
    }
    this.#ttlSeconds = ttlSeconds;
    this.ttl = ttlSeconds * 1000;
    this.safe = this.ttl - margin;
  }

  withLine<T>(work: (line: Line) => Promise<T>): Promise<T> {
    return Line.use(this.store.lines, toHex(this.key), work);
  }

  /** Reads the token of the current holder. */
  async holder(signal: AbortSignal, timeout: number): Promise<string | undefined> {
    const { valueBytes } = await this.store.atomic([{ op: "get", key: this.key }], { signal, timeout });
    return valueBytes?.[0] && toText(valueBytes[0]); // Another program's token need not be UTF-8.
  }

  /** Creates the key and returns the fencing number unless that is no longer kept, or throws a ConditionError. */
  async take(token: string, signal: AbortSignal, timeout: number): Promise<bigint | undefined> {
    const count = { op: "add", key: this.#counter, amount: 1 } as const;
    const conditions = [{ key: this.key, exists: false }];
    const waited = stopwatch();
    const create = (fromFloor: boolean, timeout: number) =>
      this.#write([this.#put(token), { ...count, fromFloor }], { conditions, signal, timeout });

    const { values } = await create(true, timeout).catch((error: unknown) => {
      // Only this answer shows that there is no floor, and only for now, since the rules may be raised at any time.
      if (!(error instanceof ApplicationError && hasOldRules(error.outcome))) throw error;
      return create(false, Math.max(Math.ceil(timeout - waited()), 1));
    });
    return values?.[1] ? BigInt(values[1]) : undefined;
  }

  /** Restarts the key's time to live, or throws a ConditionError. */
  async renew(token: string, signal: AbortSignal, timeout: number): Promise<void> {
    await this.#write([this.#put(token)], { conditions: this.#holds(token), signal, timeout }, "first");
  }

  /** Deletes the key, or throws a ConditionError. */
  async delete(token: string, place: Place, signal: AbortSignal, timeout = this.ttl): Promise<void> {
    await this.#write([{ op: "delete", key: this.key }], { conditions: this.#holds(token), signal, timeout }, place);
  }

  /**
   * Deletes the key, and reports whether it is known not to have held the token. The patience only limits the wait:
   * the write goes on for as long as it could be of use, which is while `keep` runs, or else for the time to live.
   */
  async release(token: string, patience: number, keep?: (done: AbortSignal) => Promise<void>) {
    const done = new AbortController();
    const outcome = { disproved: false };
    void this.delete(token, "last", done.signal, keep ? Infinity : this.ttl)
      .catch((error: unknown) => (outcome.disproved = error instanceof ConditionError)) // Otherwise the key expires.
      .finally(() => done.abort());
    void keep?.(done.signal).finally(() => done.abort());

    await pause(patience, done.signal);
    return outcome;
  }

  async #write(steps: Step[], options: AtomicOptions, place?: Place): Promise<AtomicResult> {
    try {
      return await this.store.atomic(steps, options, place);
    } catch (error) {
      // The condition makes it safe to try again without an idempotency key.
      if (error instanceof UnknownOutcomeError) {
        throw new UnknownOutcomeError(error.request, error.cause, error.executed);
      }
      if (!(error instanceof ApplicationError)) throw error;
      const [, step, problem] = REFUSED_STEP.exec(error.outcome.text ?? "") ?? [];
      if (problem === undefined) throw error;

      // The caller has never seen these steps, so they are named by their keys.
      const key = step === "0" ? "the lock's key" : "the counter";
      throw new ApplicationError(`the application has refused to change ${key}: ${printable(problem)}`, error.outcome);
    }
  }

  #put(token: string): Step {
    return { op: "put", key: this.key, value: token, ttlSeconds: this.#ttlSeconds };
  }

  #holds(token: string): Condition[] {
    return [{ key: this.key, value: token }];
  }
}

/** One call that wants a lock. */
class Waiter {
  /**
   * A write that has been given up on can still take the lock at any time. Its token is known by this prefix, which
   * needs its random part, because other processes have the same label.
   */
  readonly #prefix: string;
  /** The token of the latest such write. */
  doubtful: string | undefined;
  /** Why it does not have the lock yet. */
  #failure: PbftError | undefined;

  constructor(
    readonly terms: Terms,
    readonly line: Line,
  ) {
    this.#prefix = `${terms.label}:${randomText(8)}-`;
  }

  /** Waits behind the client's other waiters, and then for the lock. */
  async wait(signal: AbortSignal, timeout: number, caller?: AbortSignal): Promise<Lock> {
    const deadline = performance.now() + timeout;
    try {
      return await this.line.front.enter(signal, () => this.#persist(signal, deadline));
    } catch (error) {
      const isTimeout = signal.aborted && !caller?.aborted && !(signal.reason instanceof PbftError);
      if (!isTimeout) throw error;
      if (this.line.heldLately() && !this.doubtful) throw this.#locked();
      throw this.#failure ?? error;
    }
  }

  /** Tries until it has the lock, or until trying again is of no use. */
  async #persist(signal: AbortSignal, deadline: number): Promise<Lock> {
    const began = performance.now();
    while (!signal.aborted) {
      await this.line.makeWay(deadline, signal);
      try {
        return await this.try(signal, this.line.readTimeout);
      } catch (error) {
        const isGone = error instanceof UnknownOutcomeError && error.executed;
        if (!(error instanceof PbftError && (error.retryable || isGone))) throw error;
        this.#failure = error;
      }

      if (this.line.outageIsNews(began)) {
        const problem = `no quorum has served the waiter for the lock ${this.terms.name} for ${SILENCE / 1000} s`;
        console.warn(`pbft-client: ${problem}: ${this.#failure.message}`);
      }
      await this.line.pause(POLL_PAUSE * (1 + Math.random()), signal);
    }
    throw unavailable(signal);
  }

  /** Takes the lock if a read shows that it is free. */
  async try(signal: AbortSignal, readTimeout = Infinity): Promise<Lock> {
    const holder = await this.terms.holder(signal, readTimeout);
    if (holder !== undefined && !holder.startsWith(this.#prefix)) {
      this.line.noteHolder(LABEL.exec(holder)?.[1]);
      throw this.#locked();
    }

    try {
      if (holder !== undefined) await this.terms.delete(holder, "inTurn", signal);
      return await this.#take(signal);
    } catch (error) {
      if (!(error instanceof ConditionError)) throw error;
      this.line.noteHolder(undefined); // The refusal does not show the rival's token.
      throw this.#locked();
    }
  }

  #locked(): LockedError {
    const label = this.line.label ? `, and calls itself "${this.line.label}"` : "";
    return new LockedError(`somebody else holds the lock ${this.terms.name}${label}`);
  }

  /** Makes one attempt with a fresh token. */
  async #take(signal: AbortSignal): Promise<Lock> {
    // A slower write would leave the holder too little time for its first renewal.
    const limit = this.terms.safe / 2;
    const token = this.#prefix + randomText(16);
    const age = stopwatch();

    let fence;
    try {
      fence = await this.terms.take(token, signal, limit);
    } catch (error) {
      if (error instanceof UnknownOutcomeError) this.doubtful = token;
      throw error;
    }

    if (fence === undefined || age() > limit) {
      this.doubtful = token;
      throw new UnavailableError(
        `the answer came too late, so the attempt on the lock ${this.terms.name} was given up`,
      );
    }
    this.line.noteTaken(this.terms.label);
    return new Holder(this.terms, token, fence, age);
  }
}

class Holder implements Lock {
  readonly #terms: Terms;
  readonly #end = new AbortController();
  /** Tells the time since the last successful write was first sent. */
  #age: () => number;
  /** Why the renewals have begun to fail. */
  #failure: unknown;
  #released = false;

  constructor(
    terms: Terms,
    readonly token: string,
    readonly fence: bigint,
    age: () => number,
  ) {
    this.#terms = terms;
    this.#age = age;
    void terms.store.call({ timeout: Infinity }, (closed) => terms.withLine(() => this.#watch(closed)));
    void this.#keep();
  }

  /** Vue wraps objects in proxies, which lack their private fields, but it leaves those with a tag alone. */
  readonly [Symbol.toStringTag] = "Lock";

  get signal(): AbortSignal {
    this.held();
    return this.#end.signal;
  }

  held(): boolean {
    if (!this.#end.signal.aborted && this.#age() >= this.#terms.safe) {
      const why = this.#failure === undefined ? "" : `: ${describe(this.#failure)}`;
      this.#stop(`may have been lost, because it was not renewed within ${this.#terms.safe} ms${why}`);
    }
    return !this.#end.signal.aborted;
  }

  async release(): Promise<void> {
    if (this.#released) return;
    this.#released = true;

    const terms = this.#terms;
    const wasHeld = this.held();
    const free = () =>
      wasHeld
        ? terms.release(this.token, terms.store.timeout, (done) => this.#keepUntil(done))
        : terms.release(this.token, RELEASE_GRACE);
    this.#end.abort(new PbftError(`the lock ${terms.name} was released`));
    const { disproved } = await terms.withLine((line) => line.release(free));

    if (!wasHeld) throw this.#end.signal.reason as LockLostError;
    if (disproved) throw new LockLostError(`the lock ${terms.name} ${NOT_OURS}`);
  }

  #stop(why: string): void {
    this.#end.abort(new LockLostError(`the lock ${this.#terms.name} ${why}`));
  }

  /** Ends the lock when its time is up, even if nobody asks, or when the client is closed. */
  async #watch(closed: AbortSignal): Promise<void> {
    const close = () => this.#stop("is left to expire, because the client is closed");
    closed.addEventListener("abort", close);
    if (closed.aborted) close();

    while (this.held()) await pause(Math.min(this.#terms.safe - this.#age(), CLOCK_CHECK), this.#end.signal);
  }

  async #keep(): Promise<void> {
    while (this.held()) await this.#renewIfDue(this.#end.signal);
  }

  /** Renews the key while its deletion waits for the client's earlier writes, which may take a long time. */
  async #keepUntil(done: AbortSignal): Promise<void> {
    const waited = stopwatch();
    while (!done.aborted && Math.min(waited(), this.#age()) < this.#terms.ttl) await this.#renewIfDue(done);
  }

  /** Renews the key once a third of its safe time has passed, which leaves the rest for a change of primary. */
  async #renewIfDue(signal: AbortSignal): Promise<void> {
    const early = this.#terms.safe / 3 - this.#age();
    if (early > 0) return pause(Math.min(early, CLOCK_CHECK), signal);

    // The write gives up just before the lock lapses, so that the report of the loss can say why it has failed.
    const timeout = Math.max(Math.floor(this.#terms.safe - this.#age() - CLOCK_CHECK), 0);
    const age = stopwatch();
    try {
      await this.#terms.renew(this.token, signal, timeout);
    } catch (error) {
      this.#failure ??= error;
      if (error instanceof ConditionError) this.#stop(NOT_OURS);
      return pause(RENEWAL_PAUSE, signal);
    }

    this.held(); // This ends a lock that has lapsed, which a late answer must not revive.
    this.#age = age;
    this.#failure = undefined;
  }
}

export async function takeLock(store: Store, key: string | Uint8Array, options: LockOptions): Promise<Lock> {
  const { wait = true, signal } = options;
  if (typeof wait !== "boolean") {
    throw new ConfigError(`wait must be true or false, got ${quoted(wait)}: limit the wait with timeout`);
  }

  const timeout = options.timeout ?? (wait ? Infinity : store.timeout);
  if (timeout <= 0) {
    throw new ConfigError(`timeout must be above 0, got ${timeout}: to try only once, set wait to false`);
  }

  const terms = new Terms(store, key, options);
  return terms.withLine(async (line) => {
    const waiter = new Waiter(terms, line);
    const take = (ended: AbortSignal) => (wait ? waiter.wait(ended, timeout, signal) : waiter.try(ended));
    try {
      return await store.call({ timeout, signal }, take);
    } catch (error) {
      if (waiter.doubtful) await terms.release(waiter.doubtful, RELEASE_GRACE);
      throw error;
    }
  });
}
