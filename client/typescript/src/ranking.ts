// Decides which endpoint to call first. All times are in milliseconds.

import { type Endpoint, idOf } from "./transport.js";

// An endpoint counts as equally near if it is slower than the best by no more than this factor and this margin.
const NEAR_FACTOR = 1.5;
const NEAR_MARGIN = 5;
const PROBES = 3;
// An endpoint is judged by its recent calls of each kind, as soon as there are enough of them.
const RECENT_CALLS = 64;
const ENOUGH_CALLS = 3;
// Slow calls are forgiven after a time between these two.
const MEMORY = 60_000;
const LONGEST_MEMORY = 600_000;
/** This many calls at once should take no longer than one. */
const PARALLEL = 4;
const FIRST_PENALTY = 5000;
const LONGEST_PENALTY = 300_000;
/** This delay is worse than that of any probe, and better than none. */
const UNPROVEN = 3_600_000;

class Standing {
  /** The lot decides among equals that have never been left. */
  readonly lot = Math.random();
  /** When the endpoint was last found to be slow or failing, or -1. */
  leftAt = -1;
  /** It stands in for the probes until one has been answered. */
  guess = Number.MAX_SAFE_INTEGER;
  probes: number[] = [];
  /** The durations of calls, by cost. Quick reads must not make up for writes that are held back. */
  readonly calls = new Map<number, number[]>();
  /** The costs of the calls that are being timed. */
  readonly timing = new Set<number>();
  /** How long the slower kind of call takes, scaled to a probe, or 0 if that is not known. */
  usual = 0;
  lastCall = -Infinity;
  penalty = FIRST_PENALTY;
  avoidUntil = -Infinity;

  get distance(): number {
    return Math.min(this.guess, ...this.probes);
  }

  /** Real calls count too, because a faulty replica could answer probes at once and hold everything else. */
  get delay(): number {
    return Math.max(this.distance, this.usual);
  }

  add(cost: number, duration: number): void {
    const calls = this.calls.get(cost) ?? [];
    this.calls.set(cost, calls);
    if (calls.push(duration) > RECENT_CALLS) calls.shift();
    this.usual = Math.max(...Array.from(this.calls.values(), usualOf));
  }

  /** Forgets old calls. The slower they were than those of the endpoint in use, the longer they are remembered. */
  forgive(now: number, inUse: Standing): void {
    if (!inUse.usual) return;

    const memory = Math.min(MEMORY * Math.max(1, this.usual / inUse.usual), LONGEST_MEMORY);
    if (now - this.lastCall > memory) {
      this.calls.clear();
      this.usual = 0;
    }
  }
}

/** Returns the longest delay that counts as equal to the shortest. */
function aboutTheLeast(delays: number[]): number {
  return Math.min(...delays) * NEAR_FACTOR + NEAR_MARGIN;
}

/** Excuses one pause, such as a view change, and averages the rest. A median would excuse nearly half of the calls. */
function usualOf(calls: number[]): number {
  if (calls.length < ENOUGH_CALLS) return 0;
  return (calls.reduce((sum, took) => sum + took) - Math.max(...calls)) / (calls.length - 1);
}

/**
 * Prefers the quickest replicas that work, and picks one of them at random. Relays keep their given order.
 *
 * If calls are slow everywhere, as the gets of a busy key are, the probes decide. Otherwise a replica that has been
 * left goes behind its equals, so the client stays with its successor.
 */
export class Ranking {
  readonly #standings = new Map<string, Standing>();

  order(endpoints: readonly Endpoint[]): Endpoint[] {
    const now = performance.now();
    const all = endpoints.map((endpoint) => {
      const standing = this.#of(endpoint);
      return { endpoint, standing, delay: standing.delay, from: Math.max(standing.avoidUntil, now) };
    });

    const usable = all.filter(({ from }) => from === now);
    const near = aboutTheLeast(usable.map(({ delay }) => delay));
    const close = aboutTheLeast(usable.map(({ standing }) => standing.distance));
    for (const { standing } of all) {
      if (standing.usual > near) standing.leftAt = now;
    }

    all.sort((a, b) => {
      if (a.from > now || b.from > now || !a.endpoint.key) return a.from - b.from;
      const slower = Math.max(a.delay, near) - Math.max(b.delay, near);
      const farther = Math.max(a.standing.distance, close) - Math.max(b.standing.distance, close);
      return slower || farther || a.standing.leftAt - b.standing.leftAt || a.standing.lot - b.standing.lot;
    });
    return all.map(({ endpoint }) => endpoint);
  }

  /** Prefers an endpoint until any has answered a probe. A quick handshake does not show that it serves calls. */
  connectedFirst(endpoint: Endpoint): void {
    this.#of(endpoint).guess = UNPROVEN;
  }

  probed(endpoint: Endpoint, duration: number): void {
    const { probes } = this.#of(endpoint);
    if (probes.push(duration) > PROBES) probes.shift();
  }

  /** Makes an attempt that should take as long as `cost` probes, and judges the endpoint by it if it succeeds. */
  async observe<T>(endpoint: Endpoint, cost: number, inFlight: number, attempt: () => Promise<T>): Promise<T> {
    const standing = this.#of(endpoint);
    const began = performance.now();

    // One call of each kind is timed at a time, so that a pause counts once, however many calls it holds up.
    const timed = !standing.timing.has(cost);
    standing.timing.add(cost);
    const value = await attempt().finally(() => timed && standing.timing.delete(cost));

    const now = performance.now();
    standing.lastCall = now;
    if (timed) {
      // Calls also wait for each other, but less than in proportion to their number, because they share batches.
      const crowding = Math.sqrt(Math.max(1, inFlight / PARALLEL));
      standing.add(cost, (now - began) / (cost * crowding));
      for (const other of this.#standings.values()) other.forgive(now, standing);
    }
    return value;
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
    standing.leftAt = now;
  }

  #of(endpoint: Endpoint): Standing {
    const id = idOf(endpoint);
    const standing = this.#standings.get(id) ?? new Standing();
    this.#standings.set(id, standing);
    return standing;
  }
}
