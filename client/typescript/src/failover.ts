// Tries endpoints in turn until one of them gives a verified answer. All times are in milliseconds.

import { describe, RefusedError, UnavailableError } from "./errors.js";
import type { Endpoint } from "./transport.js";

const FIRST_PAUSE = 50;
const LONGEST_PAUSE = 1000;
/** An attempt is presumed lost after this time, which grows with each failure so that slow links still succeed. */
const ATTEMPT_TIMEOUT = 10_000;
const LONGEST_ATTEMPT = 60_000;
const HEDGE_INTERVAL = 250;

/** Limits how often a client duplicates attempts that are merely slow, since that makes an overload worse. */
export class HedgeBudget {
  #next = 0;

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
  #nextStart = 0;
  #outcome: { value: T; endpoint: Endpoint } | undefined;
  #wake = (): void => undefined;

  constructor(readonly plan: Plan<T>) {}

  async run(signal: AbortSignal): Promise<{ value: T; endpoint: Endpoint }> {
    const wake = () => {
      this.#wake();
    };
    const ticker = setInterval(wake, FIRST_PAUSE);
    try {
      while (!this.#outcome) {
        const current = this.plan.endpoints().map((endpoint) => this.#progressOf(endpoint));
        this.#checkRefusals(current);
        if (signal.aborted)
          throw new UnavailableError(describe(signal.reason) + report(current), { cause: signal.reason });
        this.#step(current);
        await new Promise<void>((resolve) => (this.#wake = resolve));
      }
      return this.#outcome;
    } finally {
      clearInterval(ticker);
      for (const { running } of this.#progress.values()) running?.abort();
    }
  }

  #progressOf(endpoint: Endpoint): Progress {
    const id = JSON.stringify(endpoint);
    const progress = this.#progress.get(id) ?? { endpoint, failures: 0, due: 0 };
    this.#progress.set(id, progress);
    return progress;
  }

  #checkRefusals(current: Progress[]): void {
    for (const { error } of current) {
      if (!(error instanceof RefusedError)) continue;
      const same = current.filter((other) => other.error instanceof RefusedError && other.error.code === error.code);
      // A replica counts once, even if it has two addresses.
      const refusers = new Set(same.map(({ endpoint }) => endpoint.key ?? endpoint.url));
      if (refusers.size >= this.plan.refusalsNeeded(error.code)) {
        throw new RefusedError(error.code, `the call was refused${report(same)}`);
      }
    }
  }

  #step(current: Progress[]): void {
    const now = performance.now();
    const due = current.filter((progress) => progress.due <= now);
    for (const { running } of due) running?.abort();
    const [next] = due.filter(({ running }) => !running).sort((a, b) => a.due - b.due);
    if (!next || now < this.#nextStart) return;
    // It costs nothing to replace a failed attempt, or to try an endpoint that has become the favourite.
    if (this.#nextStart === 0 || next === current[0] || this.plan.hedges.take(now)) void this.#attempt(next, now);
  }

  async #attempt(progress: Progress, now: number): Promise<void> {
    const running = (progress.running = new AbortController());
    progress.due = now + Math.min(ATTEMPT_TIMEOUT * (progress.failures + 1), LONGEST_ATTEMPT);
    this.#nextStart = now + this.plan.patience;
    try {
      const value = await this.plan.attempt(progress.endpoint, running.signal);
      this.#outcome ??= { value, endpoint: progress.endpoint };
    } catch (error) {
      running.abort();
      progress.error = error;
      progress.due = performance.now() + Math.min(FIRST_PAUSE * 2 ** progress.failures++, LONGEST_PAUSE);
      this.#nextStart = 0;
    }
    progress.running = undefined;
    this.#wake();
  }
}

function report(all: Progress[]): string {
  const tried = all.filter(({ due }) => due > 0);
  return tried.map(({ endpoint, error }) => `; ${endpoint.url}: ${describe(error ?? "it has not answered")}`).join("");
}
