// Decides which endpoint to call first. All times are in milliseconds.

import { type Endpoint, idOf } from "./transport.js";

// An endpoint counts as equally near if it is slower than the best by no more than this factor and this margin.
const NEAR_FACTOR = 1.5;
const NEAR_MARGIN = 5;
const PROBES = 3;
/** An endpoint is judged by the median of this many calls. */
const CALLS = 5;
/** Slow calls are forgiven after this time. */
const MEMORY = 60_000;
const FIRST_PENALTY = 5000;
const LONGEST_PENALTY = 300_000;

class Standing {
  /** The lot decides among equals. */
  readonly lot = Math.random();
  probes: number[] = [];
  calls: number[] = [];
  lastCall = -Infinity;
  penalty = FIRST_PENALTY;
  avoidUntil = -Infinity;

  /** Real calls count too, because a faulty replica could answer probes at once and hold everything else. */
  delay(now: number): number {
    if (now - this.lastCall > MEMORY) this.calls = [];
    const usual = this.calls.length === CALLS ? this.calls.toSorted((a, b) => a - b)[CALLS >> 1] : 0;
    return Math.max(Math.min(Number.MAX_SAFE_INTEGER, ...this.probes), usual ?? 0);
  }
}

/** Prefers the nearest replicas that work, and picks one of them at random. Relays keep their given order. */
export class Ranking {
  readonly #standings = new Map<string, Standing>();

  order(endpoints: readonly Endpoint[]): Endpoint[] {
    const now = performance.now();
    const all = endpoints.map((endpoint) => {
      const standing = this.#of(endpoint);
      return { endpoint, delay: standing.delay(now), lot: standing.lot, from: Math.max(standing.avoidUntil, now) };
    });
    const near =
      Math.min(...all.filter(({ from }) => from === now).map(({ delay }) => delay)) * NEAR_FACTOR + NEAR_MARGIN;
    all.sort((a, b) => {
      if (a.from > now || b.from > now || !a.endpoint.key) return a.from - b.from;
      return Math.max(a.delay, near) - Math.max(b.delay, near) || a.lot - b.lot;
    });
    return all.map(({ endpoint }) => endpoint);
  }

  probed(endpoint: Endpoint, duration: number): void {
    const { probes } = this.#of(endpoint);
    if (probes.push(duration) > PROBES) probes.shift();
  }

  /** Records a successful call, with its duration scaled to that of a probe. */
  served(endpoint: Endpoint, duration: number): void {
    const standing = this.#of(endpoint);
    if (standing.calls.push(duration) > CALLS) standing.calls.shift();
    standing.lastCall = performance.now();
  }

  /** Returns the time since an endpoint last served a call. */
  silence(endpoint: Endpoint): number {
    return performance.now() - this.#of(endpoint).lastCall;
  }

  /** Puts an endpoint last for a while, and for twice as long if it soon fails again. */
  avoid(endpoint: Endpoint): void {
    const [standing, now] = [this.#of(endpoint), performance.now()];
    if (standing.avoidUntil > now) return;
    const again = now - standing.avoidUntil < MEMORY;
    standing.penalty = again ? Math.min(2 * standing.penalty, LONGEST_PENALTY) : FIRST_PENALTY;
    standing.avoidUntil = now + standing.penalty;
  }

  #of(endpoint: Endpoint): Standing {
    const id = idOf(endpoint);
    const standing = this.#standings.get(id) ?? new Standing();
    this.#standings.set(id, standing);
    return standing;
  }
}
