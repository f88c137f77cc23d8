// Tries endpoints in turn until one of them gives a verified answer. All times are in milliseconds.

import {
  describe,
  OutdatedConfigError,
  PbftError,
  RefusedError,
  unavailable,
  UnavailableError,
  UnknownSignersError,
} from "./errors.js";
import type { Ranking } from "./ranking.js";
import type { Signal } from "./signal.js";
import { type Endpoint, idOf, nameOf, UntrustedError } from "./transport.js";
import type { Turns } from "./turns.js";

const FIRST_PAUSE = 50;
const LONGEST_PAUSE = 1000;
/** An attempt is presumed lost after this time, which grows with each failure so that slow links still succeed. */
const ATTEMPT_TIMEOUT = 10_000;
const LONGEST_ATTEMPT = 60_000;
const HEDGE_INTERVAL = 250;
/** Unknown signers end a call after this time. They are normal for a moment while the members change. */
const OUTDATED_AFTER = 10_000;
const WARNING_INTERVAL = 30_000;
/** An endpoint that is serving other calls gets this much more time. */
const BUSY_PATIENCE = 3000;
/** The cluster counts as slow once this many calls in a row have been slow. */
const RECENT_CALLS = 3;
/** The reason with which the signal of a finished attempt is aborted. Creating one each time would be costly. */
const ENDED = new Error("the attempt has ended");

/** Limits how often a client duplicates attempts that are merely slow, since that makes an overload worse. */
export class HedgeBudget {
  readonly #recent: number[] = [];
  #next = 0;

  /** Records how long a successful attempt took. */
  served(duration: number): void {
    if (this.#recent.push(duration) > RECENT_CALLS) this.#recent.shift();
  }

  /** Extends a call's patience while even the quickest answers are slow, because no other endpoint would do better. */
  stretch(patience: number): number {
    const quickest = this.#recent.length > 0 ? Math.min(...this.#recent) : 0;
    return Math.max(patience, Math.min(2 * quickest, patience + BUSY_PATIENCE));
  }

  take(now: number): boolean {
    if (now < this.#next) return false;
    this.#next = now + HEDGE_INTERVAL;
    return true;
  }
}

export interface Plan<T> {
  /** Returns the endpoints in order of preference. They may change during a call. */
  endpoints(): Endpoint[];
  attempt(endpoint: Endpoint, signal: AbortSignal): Promise<T>;
  /** Returns how many endpoints must refuse with a code before the call fails. */
  refusalsNeeded(code: string): number;
  /** How long an attempt runs alone before the next endpoint is tried as well. */
  patience: number;
  hedges: HedgeBudget;
  /** How many endpoints include a correct one. */
  weakQuorum: number;
  ranking: Ranking;
  warn(message: string): void;
  turns?: Pick<Turns, "order" | "answered"> | undefined;
}

interface Progress {
  endpoint: Endpoint;
  running?: AbortController | undefined;
  failures: number;
  /** When the next attempt may begin or, while one is running, when it is given up. */
  due: number;
  error?: unknown;
}

/** One call. Each endpoint has at most one attempt at a time, and none can keep the others from being tried. */
export class Failover<T> {
  readonly #progress = new Map<string, Progress>();
  readonly #tried = new Set<Endpoint>();
  #nextStart = 0;
  #nextWarning = performance.now() + WARNING_INTERVAL;
  #outdatedSince = Infinity;
  #outcome: { value: T; endpoint: Endpoint } | undefined;
  #wake = (): void => undefined;

  constructor(readonly plan: Plan<T>) {}

  async run(signal: Signal): Promise<T> {
    const wake = () => {
      this.#wake();
    };
    const ticker = setInterval(wake, FIRST_PAUSE);
    try {
      while (!this.#outcome) {
        const current = this.#endpoints().map((endpoint) => this.#progressOf(endpoint));
        this.#checkRefusals(current);
        this.#checkTime(current, signal);
        this.#step(current);
        await new Promise<void>((resolve) => (this.#wake = resolve));
      }

      const { value, endpoint: winner } = this.#outcome;
      const tried = [...this.#tried];
      const overtaken = tried.slice(0, tried.indexOf(winner));
      for (const endpoint of overtaken) this.plan.ranking.avoid(endpoint);
      this.plan.turns?.answered([...overtaken, winner]);
      return value;
    } finally {
      clearInterval(ticker);
      for (const { running } of this.#progress.values()) running?.abort();
    }
  }

  /** Says what each endpoint has done so far. */
  report(): string {
    return report([...this.#progress.values()]);
  }

  #endpoints(): Endpoint[] {
    const ranked = this.plan.endpoints();
    return this.plan.turns?.order(ranked, this.plan.weakQuorum - 1) ?? ranked;
  }

  #progressOf(endpoint: Endpoint): Progress {
    const id = idOf(endpoint);
    const progress = this.#progress.get(id) ?? { endpoint, failures: 0, due: 0 };
    this.#progress.set(id, progress);
    return progress;
  }

  #checkTime(current: Progress[], signal: Signal): void {
    const now = performance.now();
    const strangers = count(current.filter(({ error }) => error instanceof UnknownSignersError));
    this.#outdatedSince = strangers >= this.plan.weakQuorum ? Math.min(this.#outdatedSince, now) : Infinity;
    if (now - this.#outdatedSince >= OUTDATED_AFTER) {
      throw new OutdatedConfigError(
        "the cluster may have been sealed or restored: get the current pbft.yaml from its operators, " +
          `and create a new client with it${report(current)}`,
      );
    }
    if (signal.aborted) throw unavailable(signal, report(current));
    if (now >= this.#nextWarning) {
      this.#nextWarning = now + WARNING_INTERVAL;
      this.plan.warn(`still waiting for a verified answer${report(current)}`);
    }
  }

  #checkRefusals(current: Progress[]): void {
    if (current.every(({ error }) => error instanceof UntrustedError)) {
      const advice = "for a private authority, name its certificate in NODE_EXTRA_CA_CERTS";
      const untrusted = new UnavailableError(`no relay has a trusted certificate (${advice})${report(current)}`);
      untrusted.retryable = false;
      throw untrusted;
    }

    for (const { error } of current) {
      if (!(error instanceof RefusedError)) continue;
      const same = current.filter((other) => other.error instanceof RefusedError && other.error.code === error.code);
      if (count(same) >= this.plan.refusalsNeeded(error.code)) {
        const advice =
          error.code === "UNAUTHENTICATED" ? " (check the key's grant, and that pbft.yaml is current)" : "";
        throw new RefusedError(error.code, `the call was refused${advice}${report(same)}`);
      }
    }
  }

  #step(current: Progress[]): void {
    const now = performance.now();
    const due = current.filter((progress) => progress.due <= now);
    for (const { running } of due) running?.abort();
    const [next] = due.filter(({ running }) => !running).sort((a, b) => a.due - b.due);
    if (!next || now < this.#nextStart) return;
    const busy = (p: Progress) => p.running && this.plan.ranking.silence(p.endpoint) < this.plan.patience;
    if (this.#nextStart > 0 && now < this.#nextStart + BUSY_PATIENCE && current.some(busy)) return;
    // It costs nothing to replace a failed attempt, or to try an endpoint that has become the favourite.
    if (this.#nextStart === 0 || next === current[0] || this.plan.hedges.take(now)) void this.#attempt(next, now);
  }

  async #attempt(progress: Progress, now: number): Promise<void> {
    const running = (progress.running = new AbortController());
    progress.due = now + Math.min(ATTEMPT_TIMEOUT * (progress.failures + 1), LONGEST_ATTEMPT);
    this.#tried.add(progress.endpoint);
    this.#nextStart = now + this.plan.patience;
    try {
      const value = await this.plan.attempt(progress.endpoint, running.signal);
      this.#outcome ??= { value, endpoint: progress.endpoint };
    } catch (error) {
      detach(error);
      progress.error = error;
      progress.due = performance.now() + Math.min(FIRST_PAUSE * 2 ** progress.failures++, LONGEST_PAUSE);
      this.#nextStart = 0;
    }
    running.abort(ENDED); // This returns the room that its responses have taken.
    progress.running = undefined;
    this.#wake();
  }
}

/** Reduces the stack trace of an error to text. It refers to the objects in its frames, such as a response. */
function detach(error: unknown): void {
  if (error instanceof PbftError) Reflect.set(error, "stack", error.stack);
}

/** Counts endpoints. A replica counts once, even if it has two addresses. */
function count(some: Progress[]): number {
  return new Set(some.map(({ endpoint }) => nameOf(endpoint))).size;
}

function report(all: Progress[]): string {
  const tried = all.filter(({ due }) => due > 0);
  return tried.map(({ endpoint, error }) => `; ${endpoint.url}: ${describe(error ?? "it has not answered")}`).join("");
}
